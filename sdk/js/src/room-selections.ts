// The rooms and prefixes that a subscription has joined, and which of them have a gap that no message has reported yet.

import { type Bytes, escape, fromBytes, isByteArray, toBinary, toBytes } from './bytes.js'
import { checkFields } from './error.js'
import { REPORTED_ROOMS_MAX } from './limits.js'
import type { RoomGap } from './room-events.js'
import type { CallOptions } from './scope.js'

/** A room, or all rooms below a prefix that ends with `/`. */
export type RoomSelector = Bytes | { prefix: Bytes }

export interface LeaveOptions extends CallOptions {
  /** Each message goes to one of the subscribers with this group. */
  group?: string
}

export interface JoinOptions extends LeaveOptions {
  /** What other members see of this one, up to 1 KiB. Not for a prefix or a group. */
  state?: Bytes
  /** Also delivers `joined` and `left`. It needs `events`. Not for a prefix or a group. */
  presence?: boolean
}

/** One room or prefix with its options. */
export interface Selection {
  name: Bytes
  isPrefix: boolean
  group?: string
  /** It is escaped. */
  state?: string
  presence?: true
}

export function toSelections(selectors: RoomSelector | readonly RoomSelector[], { group, state = '', presence }: JoinOptions): Selection[] {
  const options = { group, state: escape(state) || undefined, presence: presence || undefined }
  return [selectors].flat().map(selector => {
    const isPrefix = typeof selector === 'object' && !isByteArray(selector)
    if (isPrefix) checkFields(selector, ['prefix'])
    return { name: fromBytes(toBytes(isPrefix ? selector.prefix : selector)), isPrefix, ...options }
  })
}

/** The fields that identify a selection in a `join` or `leave`. */
export const toWire = ({ name, isPrefix, group }: Selection) => ({ [isPrefix ? 'prefixes' : 'rooms']: [escape(name)], group, escaped: true })

interface Joined {
  groups: Map<string | undefined, Selection>
  /** After a gap, the rooms in which a message has reported it. */
  reported?: Set<string>
}

export class Selections {
  /** Both are keyed by binary names. */
  readonly #rooms = new Map<string, Joined>()
  readonly #prefixes = new Map<string, Joined>()

  all(): Selection[] {
    return [...this.#rooms.values(), ...this.#prefixes.values()].flatMap(({ groups }) => [...groups.values()])
  }

  /** The joined selection with the same name and group. */
  get(selection: Selection): Selection | undefined {
    return this.#byName(selection).get(toBinary(selection.name))?.groups.get(selection.group)
  }

  set(selection: Selection): void {
    const [byName, name] = [this.#byName(selection), toBinary(selection.name)]
    const joined: Joined = byName.get(name) ?? { groups: new Map() }
    joined.groups.set(selection.group, selection)
    byName.set(name, joined)
  }

  /** Returns whether it was joined. */
  delete(selection: Selection): boolean {
    const [byName, name] = [this.#byName(selection), toBinary(selection.name)]
    const groups = byName.get(name)?.groups
    if (!groups?.delete(selection.group)) return false
    if (!groups.size) byName.delete(name)
    return true
  }

  /** How often each message of a room arrives, apart from groups. */
  copies(room: Bytes): number {
    return this.#matching(toBinary(room)).filter(({ groups }) => groups.has(undefined)).length
  }

  /** One gap for each room and prefix. */
  gaps(): RoomGap[] {
    const names = (byName: Map<string, Joined>) => Array.from(byName.values(), ({ groups: [[, { name }]] }) => name)
    const [rooms, prefixes] = [names(this.#rooms), names(this.#prefixes)]
    return [...rooms.map(room => ({ type: 'missed', room }) as const), ...prefixes.map(prefix => ({ type: 'missed', prefix }) as const)]
  }

  noteGap(gap: RoomGap): void {
    const joined = gap.prefix === undefined ? this.#rooms.get(toBinary(gap.room)) : this.#prefixes.get(toBinary(gap.prefix))
    if (joined) joined.reported = new Set()
  }

  /** Returns whether a message of this room is its first one after a gap. */
  reportGap(room: Bytes): boolean {
    const name = toBinary(room)
    let isFirst = false
    for (const { reported } of this.#matching(name)) {
      if (!reported || reported.has(name)) continue
      if (reported.size >= REPORTED_ROOMS_MAX) reported.clear()
      reported.add(name)
      isFirst = true
    }
    return isFirst
  }

  #byName({ isPrefix }: Selection): Map<string, Joined> {
    return isPrefix ? this.#prefixes : this.#rooms
  }

  #matching(room: string): Joined[] {
    const found = [this.#rooms.get(room)]
    for (let end = 0; (end = room.indexOf('/', end) + 1); ) found.push(this.#prefixes.get(room.slice(0, end)))
    return found.filter(joined => joined !== undefined)
  }
}
