// One WebSocket with JSON messages. It matches responses to requests, detects silence, and never reconnects.

import { toBytes } from './bytes.js'
import { type Attempt, CLOSED } from './cluster.js'
import { check, type EblaError, fromWire, toEblaError, type WireError, withDefinite } from './error.js'
import { parse, stringify } from './json.js'
import { SOCKET_MESSAGE_BYTES_MAX, SOCKET_SILENCE_MS } from './limits.js'
import { onAbort, Scope, within } from './scope.js'
import type { RawSocket, Transport } from './transport.js'

/** `Event` is what the server sends without a request. */
export class Socket<Event = unknown> {
  /** It ends with the socket, and has the cause. */
  readonly scope: Scope
  readonly url: string
  readonly token?: string
  onEvent: (event: Event) => void = () => {}
  closeCode = () => 1000
  readonly #pending = new Map<number, { resolve: (response: unknown) => void; reject: (error: EblaError) => void }>()
  #raw?: RawSocket
  #lastId = 0
  #heardAt = Date.now()

  /** The socket ends with `owner`, or when `attempt` fails. */
  constructor(owner: Scope, attempt: Attempt) {
    this.scope = new Scope(owner.signal, attempt.scope.signal)
    this.token = attempt.token
    this.url = attempt.url
  }

  get isSilent(): boolean {
    return Date.now() - this.#heardAt >= SOCKET_SILENCE_MS
  }

  async open(transport: Transport, path: string): Promise<this> {
    const { scope, token } = this
    const onClose = () => scope.abort(toEblaError('the WebSocket was closed'))
    const raw = await transport.openSocket(this.url + path, { token, signal: scope.signal, onClose, onMessage: text => this.#receive(text) })
    this.#raw = raw
    onAbort(scope.signal, () => {
      raw.close(this.closeCode())
      for (const { reject } of this.#pending.values()) reject(withDefinite(scope.error!, false))
    })
    return this
  }

  async request<T>(fields: object): Promise<T> {
    if (this.scope.error) throw withDefinite(this.scope.error, true)
    const id = ++this.#lastId
    const text = stringify({ ...fields, id })
    check(toBytes(text).length <= SOCKET_MESSAGE_BYTES_MAX, 'the message exceeds 2 MiB as JSON: store the data in a row, and send its key')
    this.#raw!.send(text)
    return new Promise<unknown>((resolve, reject) => this.#pending.set(id, { resolve, reject })) as Promise<T>
  }

  /** Pings whenever the server is silent, until the socket ends. */
  async keepAlive(): Promise<void> {
    while (!this.scope.error) {
      await this.scope.sleep(SOCKET_SILENCE_MS / 2)
      if (this.isSilent) await this.ping()
    }
  }

  /** Waits for a round trip, or ends a silent socket. Scripts cannot send ping frames, but any answer will do, even a refusal. */
  async ping(): Promise<void> {
    const answered = this.request({ type: 'ping' }).catch(() => {})
    for (;;) {
      try {
        return void (await within(SOCKET_SILENCE_MS, answered))
      } catch (error) {
        if (this.isSilent) this.scope.abort(toEblaError(error))
      }
    }
  }

  /** Closes a room socket after the answers to its requests, which come in order. */
  async drain(): Promise<void> {
    if (this.#pending.size) await this.ping()
    this.scope.abort(CLOSED)
  }

  #receive(text: string): void {
    if (this.scope.error) return
    this.#heardAt = Date.now()
    try {
      const { id, ...message } = parse<WireError & { id?: number; type: string }>(text)
      if (id === undefined) {
        if (message.type === 'error') this.scope.abort(fromWire(message))
        else this.onEvent(message as Event)
        return
      }
      if (message.type === 'error') this.#pending.get(id)?.reject(fromWire(message))
      else this.#pending.get(id)?.resolve(message)
      this.#pending.delete(id)
    } catch (error) {
      this.scope.abort(toEblaError(error))
    }
  }
}
