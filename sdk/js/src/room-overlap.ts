// Finds the events that both sockets of a subscription received during a handover.

import { type Bytes, toBinary } from './bytes.js'
import type { PresenceEvent, RoomEvent, RoomMessage } from './room-events.js'

/** What the old socket has delivered since the new one began to join. */
export class Overlap {
  /** How many copies of each message the new socket may repeat. */
  readonly #messages = new Map<string, number>()
  /** The latest event of each member. */
  readonly #members = new Map<string, string>()

  /** A group's message goes to only one socket, so it is no repeat. `copies` counts the others. */
  record(event: RoomEvent, copies: (room: Bytes) => number): void {
    if (event.type === 'message') {
      const key = messageKey(event)
      this.#messages.set(key, Math.min((this.#messages.get(key) ?? 0) + 1, copies(event.room)))
    } else if (event.type !== 'missed') this.#members.set(memberKey(event), status(event))
  }

  /** Drops the presence events of the new socket that precede the latest one of their member on the old socket. */
  withoutStale(held: RoomEvent[]): RoomEvent[] {
    const current = new Set<string>()
    const isFresh = (event: RoomEvent) => {
      if (event.type === 'message' || event.type === 'missed') return true
      const key = memberKey(event)
      if (current.has(key)) return false
      if (this.#members.get(key) === status(event)) current.add(key)
      return true
    }
    return held.toReversed().filter(isFresh).reverse()
  }

  /** Call it once for each event of the new socket, in order. */
  isRepeat(event: RoomEvent): boolean {
    if (event.type === 'missed') return false
    if (event.type === 'message') {
      const key = messageKey(event)
      const copies = this.#messages.get(key) ?? 0
      if (copies) this.#messages.set(key, copies - 1)
      return copies > 0
    }
    const key = memberKey(event)
    const latest = this.#members.get(key)
    this.#members.delete(key)
    return latest === status(event)
  }
}

const messageKey = ({ seq, room }: RoomMessage) => `${seq} ${toBinary(room)}`
const memberKey = ({ member, room }: PresenceEvent) => `${member.id} ${toBinary(room)}`
const status = ({ type, member }: PresenceEvent) => `${type} ${toBinary(member.state)}`
