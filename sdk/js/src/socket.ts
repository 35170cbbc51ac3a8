// One WebSocket with JSON messages. It matches responses to requests, detects silence, and never reconnects.

import { toBytes } from './bytes.js'
import { type Attempt, CLOSED } from './cluster.js'
import { check, type EblaError, fromWire, toEblaError, type WireError, withDefinite } from './error.js'
import { parse, stringify } from './json.js'
import { SOCKET_MESSAGE_BYTES_MAX, SOCKET_SILENCE_MS } from './limits.js'
import { onAbort, Scope, within } from './scope.js'
import type { RawSocket, Transport } from './transport.js'

interface Pending {
  resolve: (response: unknown) => void
  reject: (error: EblaError) => void
  isRefusal?: (error: EblaError) => boolean
}

/** `Event` is what the server sends without a request. */
export class Socket<Event = unknown> {
  /** It ends with the socket, and has the cause. */
  readonly scope: Scope
  readonly url: string
  readonly token?: string
  onEvent: (event: Event) => void = () => {}
  closeCode = () => 1000
  readonly #pending = new Map<number, Pending>()
  #raw?: RawSocket
  #lastId = 0
  #heardAt = Date.now()
  #isDraining = false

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

  /** Sends a message that has no answer. */
  send(fields: object): void {
    const text = stringify(fields)
    check(toBytes(text).length <= SOCKET_MESSAGE_BYTES_MAX, 'the message exceeds 2 MiB as JSON: store the data in a row, and send its key')
    if (!this.scope.error) this.#raw!.send(text)
  }

  /** An error without an id ends the socket, unless `isRefusal` claims it as the answer. */
  async request<T>(fields: object, isRefusal?: Pending['isRefusal']): Promise<T> {
    if (this.scope.error) throw withDefinite(this.scope.error, true)
    const id = ++this.#lastId
    this.send({ ...fields, id })
    return new Promise<unknown>((resolve, reject) => this.#pending.set(id, { resolve, reject, isRefusal })) as Promise<T>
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

  /** Returns when the server has handled all that was sent. The socket closes after the last answer, which may be a late reply. */
  async drain(): Promise<void> {
    this.#isDraining = true
    if (this.#pending.size) await this.ping()
    else this.scope.abort(CLOSED)
  }

  #receive(text: string): void {
    if (this.scope.error) return
    this.#heardAt = Date.now()
    try {
      const { id, ...message } = parse<WireError & { id?: number; type: string }>(text)
      if (message.type === 'error') {
        const error = fromWire(message)
        this.#settle(id ?? this.#refusedBy(error))?.reject(error)
      } else if (id === undefined) this.onEvent(message as Event)
      else this.#settle(id)?.resolve(message)
    } catch (error) {
      this.scope.abort(toEblaError(error))
    }
  }

  /** The id of the request that claims an error. Without one, it throws the error. */
  #refusedBy(error: EblaError): number {
    for (const [id, { isRefusal }] of this.#pending) if (isRefusal?.(error)) return id
    throw error
  }

  #settle(id: number): Pending | undefined {
    const pending = this.#pending.get(id)
    this.#pending.delete(id)
    if (this.#isDraining && !this.#pending.size) this.scope.abort(CLOSED)
    return pending
  }
}
