// What a subscriber of rooms receives, and its form on the wire.

import { type Bytes, type Escapable, unescape } from './bytes.js'

export interface RoomMessage {
  room: Bytes
  message: Bytes
  /** It increases by one in each room. Use `missed` to detect gaps. */
  seq: bigint
  /** The name of the publisher's token, or the `sub` of its JWT. The server sets it. */
  from?: string
  /** Present in a request: publish the reply to this room. */
  replyTo?: string
  /** Present if earlier messages of this room may be missing. */
  missed?: true
}

/** A subscriber of one room, without a group. */
export interface RoomMember {
  /** It changes when the subscriber reconnects or renews its token. */
  id: string
  /** The name of its token, or the `sub` of its JWT. */
  from?: string
  state: Bytes
}

/** Messages and presence events of a room, or of any room below a prefix, may be missing. */
export type RoomGap = { type: 'missed'; room: Bytes; prefix?: undefined } | { type: 'missed'; prefix: Bytes; room?: undefined }

/** `joined` also reports a changed state. */
export interface PresenceEvent {
  type: 'joined' | 'left'
  room: Bytes
  member: RoomMember
}

export type RoomEvent = ({ type: 'message' } & RoomMessage) | RoomGap | PresenceEvent

export interface WireMember extends Escapable {
  member: string
  from?: string
  state: string
}

export type WireEvent = Escapable &
  (
    | { type: 'message'; room: string; message: string; seq: number | bigint; from?: string; reply_to?: string }
    | { type: 'missed'; room: string; prefix?: undefined }
    | { type: 'missed'; prefix: string }
    | ({ type: 'presence'; event: 'joined' | 'left'; room: string } & WireMember)
  )

export const sender = ({ from }: { from?: string }) => (from === undefined ? {} : { from })

export const toMember = (wire: WireMember): RoomMember => ({ id: wire.member, ...sender(wire), state: unescape(wire.state, wire) })

/** Returns nothing for an event of a later version. */
export function toEvent(wire: WireEvent): RoomEvent | undefined {
  const bytes = (text: string) => unescape(text, wire)
  switch (wire.type) {
    case 'message': {
      const request = wire.reply_to === undefined ? {} : { replyTo: wire.reply_to }
      return { type: 'message', room: bytes(wire.room), message: bytes(wire.message), seq: BigInt(wire.seq), ...sender(wire), ...request }
    }
    case 'missed':
      return wire.prefix === undefined ? { type: 'missed', room: bytes(wire.room) } : { type: 'missed', prefix: bytes(wire.prefix) }
    case 'presence':
      return { type: wire.event, room: bytes(wire.room), member: toMember(wire) }
  }
}
