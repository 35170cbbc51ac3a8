// The calls about rooms that need no subscription. Those of a client share one socket.

import { type Bytes, type Escapable, escape, unescape } from './bytes.js'
import type { Attempt, Cluster } from './cluster.js'
import { toEblaError } from './error.js'
import { type RoomMember, sender, toMember, type WireMember } from './room-events.js'
import { type CallOptions, checkOptions, Scope, within } from './scope.js'
import { Socket } from './socket.js'

export interface Published {
  /** The number of subscriptions that received the message. */
  delivered: number
  seq: bigint
}

export interface Reply {
  message: Bytes
  /** The name of the replier's token, or the `sub` of its JWT. */
  from?: string
}

export interface RoomMembers {
  members: RoomMember[]
  /** Whether a server did not answer. It may have more members. */
  partial: boolean
}

interface WirePage {
  members: WireMember[]
  next?: string
  partial?: boolean
}

export const ROOMS_PATH = '/v1/rooms'

export class Publisher {
  readonly #cluster: Cluster
  #socket?: Socket
  #opening?: Promise<Socket>

  constructor(cluster: Cluster) {
    this.#cluster = cluster
  }

  async publish(room: Bytes, message: Bytes, options: CallOptions): Promise<Published> {
    const { delivered, seq } = await this.#call<Published>({ type: 'publish', room: escape(room), message: escape(message) }, 'once', options)
    return { delivered, seq: BigInt(seq) }
  }

  async request(room: Bytes, message: Bytes, options: CallOptions): Promise<Reply> {
    const fields = { type: 'request', room: escape(room), message: escape(message) }
    const reply = await this.#call<Escapable & { message: string; from?: string }>(fields, 'once', options)
    return { message: unescape(reply.message, reply), ...sender(reply) }
  }

  async who(room: Bytes, options: CallOptions): Promise<{ subscribers: number; partial: boolean }> {
    const who = await this.#call<{ subscribers: number; partial?: boolean }>({ type: 'who', room: escape(room) }, 'read', options)
    return { subscribers: who.subscribers, partial: who.partial ?? false }
  }

  async members(room: Bytes, options: CallOptions): Promise<RoomMembers> {
    const list: RoomMembers = { members: [], partial: false }
    let after: string | undefined
    do {
      const page = await this.#call<WirePage>({ type: 'who', room: escape(room), list: true, after }, 'read', options)
      list.members.push(...page.members.map(toMember))
      list.partial ||= page.partial ?? false
      after = page.next
    } while (after)
    return list
  }

  #call<T>(fields: object, sent: Attempt['sent'], options: CallOptions): Promise<T> {
    checkOptions(options)
    return this.#cluster.retry(options, async attempt => {
      const socket = await attempt.scope.race((this.#opening ??= this.#connect(attempt).finally(() => (this.#opening = undefined))))
      attempt.sent = sent
      if (sent === 'once') attempt.scope.expireIn(Infinity)
      return socket.request<T>({ ...fields, escaped: true })
    })
  }

  /** A publish or request is not repeated, so it avoids a socket that may be dead or about to expire. */
  async #connect(attempt: Attempt): Promise<Socket> {
    const old = this.#socket
    if (old && !old.scope.error && !old.isSilent && old.token === attempt.token && old.url === attempt.url) return old
    this.#socket = undefined
    await old?.drain()
    // The socket is shared, so it must outlive this caller's signal.
    const socket = new Socket(this.#cluster.lifetime, { ...attempt, scope: new Scope() })
    try {
      return (this.#socket = await within(attempt.silenceMs, socket.open(this.#cluster.transport, ROOMS_PATH)))
    } catch (error) {
      socket.scope.abort(toEblaError(error))
      throw error
    }
  }
}
