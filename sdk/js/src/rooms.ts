// Rooms. Each subscription has a socket, and all publishes of a client share another.
//
// A socket ends with its token, so a subscription moves to a new one before that:
//
//     old socket   delivers ─────────────────────────┤ closed
//     new socket          ├ joins ─ holds messages ──┤ delivers what the old one did not ──▶

import { type Bytes, type Escapable, escape, toBinary, unescape } from './bytes.js'
import type { Attempt, Cluster, RetryOptions } from './cluster.js'
import { check, EblaError, isResumable, toEblaError } from './error.js'
import { OVERLAP_MS, UNREAD_BYTES_MAX } from './limits.js'
import { backoffMs, type CallOptions, checkOptions, Scope, within } from './scope.js'
import { Socket } from './socket.js'
import { Inbox, type Opening, openStream } from './stream.js'

export interface RoomMessage {
  room: Bytes
  message: Bytes
  /** It increases by one in each room. docs/rooms.md says what a gap means. */
  seq: bigint
}

export interface Published {
  /** The number of subscribers that received the message. */
  delivered: number
  seq: bigint
}

interface WireMessage extends Escapable {
  type: string
  room: string
  message: string
  seq: number | bigint
}

interface Joined {
  socket: Socket<WireMessage>
  held: WireMessage[]
}

const PATH = '/v1/rooms'

export class Publisher {
  readonly #cluster: Cluster
  #socket?: Socket
  #opening?: Promise<Socket>

  constructor(cluster: Cluster) {
    this.#cluster = cluster
  }

  async publish(room: Bytes, message: Bytes, options: CallOptions): Promise<Published> {
    const { delivered, seq } = await this.#request<Published>({ type: 'publish', room: escape(room), message: escape(message) }, 'once', options)
    return { delivered, seq: BigInt(seq) }
  }

  async who(room: Bytes, options: CallOptions): Promise<{ subscribers: number; partial: boolean }> {
    const who = await this.#request<{ subscribers: number; partial?: boolean }>({ type: 'who', room: escape(room) }, 'read', options)
    return { subscribers: who.subscribers, partial: who.partial ?? false }
  }

  #request<T>(fields: object, sent: Attempt['sent'], options: CallOptions): Promise<T> {
    checkOptions(options)
    return this.#cluster.retry(options, async attempt => {
      const socket = await attempt.scope.race((this.#opening ??= this.#connect(attempt).finally(() => (this.#opening = undefined))))
      attempt.sent = sent
      if (sent === 'once') attempt.scope.expireIn(Infinity)
      return socket.request<T>({ ...fields, escaped: true })
    })
  }

  /** A publish is not repeated, so it avoids a socket that may be dead or about to expire. */
  async #connect(attempt: Attempt): Promise<Socket> {
    const old = this.#socket
    if (old && !old.scope.error && !old.isSilent && old.token === attempt.token && old.url === attempt.url) return old
    await old?.drain()
    // The socket is shared, so it must outlive this caller's signal.
    const socket = new Socket(this.#cluster.lifetime, { ...attempt, scope: new Scope() })
    try {
      return (this.#socket = await within(attempt.silenceMs, socket.open(this.#cluster.transport, PATH)))
    } catch (error) {
      socket.scope.abort(toEblaError(error))
      throw error
    }
  }
}

export function subscribe(cluster: Cluster, rooms: Bytes | Bytes[], options: CallOptions): Opening<RoomMessage> {
  return openStream(cluster, options, async scope => {
    checkOptions(options)
    const subscription = new Subscription(cluster, [rooms].flat(), scope)
    subscription.follow(await subscription.join(options)).catch(error => scope.abort(toEblaError(error)))
    return () => subscription.take()
  })
}

class Subscription {
  readonly #cluster: Cluster
  readonly #rooms: string[]
  readonly #scope: Scope
  readonly #inbox = new Inbox<RoomMessage>()
  #unreadBytes = 0
  /** The messages that the previous socket delivered during the last handover. */
  #repeats = new Set<string>()
  /** The same for the handover in progress. */
  #overlap?: Set<string>

  constructor(cluster: Cluster, rooms: Bytes[], scope: Scope) {
    check(rooms.length, 'give at least one room')
    this.#cluster = cluster
    this.#rooms = [...new Set(rooms.map(escape))]
    this.#scope = scope
  }

  join(options: RetryOptions): Promise<Joined> {
    return this.#cluster.retry({ ...options, signal: this.#scope.signal }, async attempt => {
      const socket = new Socket<WireMessage>(this.#scope, attempt)
      const held: WireMessage[] = []
      socket.onEvent = wire => held.push(wire)
      await socket.open(this.#cluster.transport, PATH)
      await Promise.all(this.#rooms.map(room => socket.request({ type: 'join', rooms: [room], escaped: true })))
      void socket.keepAlive()
      return { socket, held }
    })
  }

  /** Replaces the socket whenever it breaks or its token is renewed. */
  async follow(joined: Joined): Promise<never> {
    for (;;) {
      const { socket, held } = joined
      socket.onEvent = wire => this.#deliver(wire)
      held.splice(0).forEach(socket.onEvent)
      await this.#cluster.credentials.replaced(socket.token, socket.scope)
      const { error } = socket.scope
      if (error && !isResumable(error)) throw error
      if (error) await this.#scope.sleep(backoffMs(3))
      this.#overlap = new Set()
      joined = await this.join({ resumes: true })
      await socket.scope.sleep(OVERLAP_MS)
      await socket.ping()
      await socket.drain()
      this.#repeats = this.#overlap
      this.#overlap = undefined
    }
  }

  async take(): Promise<RoomMessage> {
    const message = await this.#inbox.take()
    this.#unreadBytes -= weight(message)
    return message
  }

  #deliver(wire: WireMessage): void {
    if (wire.type !== 'message') return
    const message = { room: unescape(wire.room, wire), message: unescape(wire.message, wire), seq: BigInt(wire.seq) }
    const id = `${message.seq} ${toBinary(message.room)}`
    this.#overlap?.add(id)
    if (this.#repeats.delete(id)) return
    this.#unreadBytes += weight(message)
    if (this.#unreadBytes <= UNREAD_BYTES_MAX) this.#inbox.push(message)
    else this.#scope.abort(new EblaError('SUBSCRIBER_TOO_SLOW', 'the subscription has 32 MiB of unread messages: read faster, or close it'))
  }
}

/** The approximate memory of a queued message. */
const weight = ({ room, message }: RoomMessage) => room.length + message.length + 100
