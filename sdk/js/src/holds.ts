// Named watches and snapshots, which hold the old versions of a table for their readers.

import { type Bytes, duration, type Escapable, escape, queryString, tablePath, unescape } from './bytes.js'
import type { Cluster } from './cluster.js'
import { check, type EblaError, isResumable } from './error.js'
import { BUSY_WATCH_SAVED_EVERY_MS, IDLE_WATCH_SAVED_EVERY_MS, WATCH_SAVE_TIMEOUT_MS } from './limits.js'
import { type CallOptions, checkOptions } from './scope.js'
import { post } from './transport.js'
import type { Change } from './watch.js'

/** A named watch or a snapshot. */
export interface Hold {
  table: string
  name: string
  from: Bytes
  /** It is empty for the end of the table. */
  to: Bytes
  /** The timestamp of a snapshot, or the saved position of a watch. It is `null` for a watch that has yet to get the current rows. */
  ts: bigint | null
  /** How far that lies in the past. */
  lagMs: number
  /** Until when the old versions are held, in milliseconds since 1970. It is `null` if they are not. */
  heldUntilMs: number | null
}

/** Options for `range` that read one part of a snapshot. */
export interface SnapshotPart {
  from: Bytes
  to: Bytes
  at: bigint
}

export interface Snapshot extends Hold {
  ts: bigint
  /** In key order. Few rows give fewer parts than were asked for. */
  parts: SnapshotPart[]
}

export interface SnapshotOptions extends CallOptions {
  prefix?: Bytes
  /** How long it can be read, in milliseconds: an hour unless given, and at most a day. */
  ttl?: number
  /** Cuts the keys into so many ranges of about the same size, at most 1,024. */
  parts?: number
}

export interface ListHoldsOptions extends CallOptions {
  /** Only those of this table. */
  table?: string
}

type WireKeys = Escapable & { from: string; to: string }
type WireHold = WireKeys & { table: string; name: string; ts: string | null; lag_ms: number; held_until: string | null }

export async function snapshot(cluster: Cluster, table: string, options: SnapshotOptions): Promise<Snapshot> {
  checkOptions(options, 'prefix', 'ttl', 'parts')
  const { prefix = '', ttl, parts } = options
  const request = post(tablePath(table, '/snapshots'), { prefix: escape(prefix), ttl: duration(ttl), parts, escaped: true })
  const wire = await cluster.retry(options, async attempt => {
    await cluster.probe(attempt)
    attempt.sent = 'once'
    return cluster.sendSlow<WireHold & { ts: string; parts: WireKeys[] }>(attempt, request)
  })
  const ts = BigInt(wire.ts)
  return { ...decodeHold(wire), ts, parts: wire.parts.map(part => ({ ...decodeKeys(part), at: ts })) }
}

export async function list(cluster: Cluster, kind: 'named-watches' | 'snapshots', options: ListHoldsOptions): Promise<Hold[]> {
  checkOptions(options, 'table')
  return (await cluster.read<WireHold[]>({ path: `/v1/${kind}?${queryString({ table: options.table })}` }, options)).map(decodeHold)
}

export async function drop(cluster: Cluster, kind: 'watches' | 'snapshots', table: string, name: string, options: CallOptions): Promise<boolean> {
  checkOptions(options)
  check(typeof name === 'string' && name, 'give the name as a string')
  return cluster.change({ method: 'DELETE', path: tablePath(table, `/${kind}/-`, { name }) }, options).then(
    () => true,
    // An earlier try may have dropped it.
    (error: EblaError) => (error.reason === 'HOLD_NOT_FOUND' ? !error.definite : Promise.reject(error)),
  )
}

/** Saves the position of a named watch from time to time. The position is the timestamp of a `resolved` event. */
export class Bookmark {
  readonly #cluster: Cluster
  readonly #path: string
  /** The last resolved timestamp, until it is saved. */
  #unsaved?: bigint
  /** Whether changes lie between the saved position and `#unsaved`. */
  #hasChangesBefore = false
  #hasChangesAfter = false
  #triedAt = -Infinity

  constructor(cluster: Cluster, table: string, name: string) {
    this.#cluster = cluster
    this.#path = tablePath(table, '/watches/-:save', { name })
  }

  note(change: Change): void {
    if (change.type === 'resolved') {
      this.#unsaved = change.ts
      this.#hasChangesBefore ||= this.#hasChangesAfter
    }
    this.#hasChangesAfter = change.type !== 'resolved'
  }

  /** The program must have dealt with all noted events. It ignores errors that may pass. */
  async saveIfDue(signal: AbortSignal): Promise<void> {
    const everyMs = this.#hasChangesBefore ? BUSY_WATCH_SAVED_EVERY_MS : IDLE_WATCH_SAVED_EVERY_MS
    if (this.#unsaved === undefined || performance.now() - this.#triedAt < everyMs) return
    this.#triedAt = performance.now()
    // Without masters each try holds the watch up, so the one after a failure waits as in an idle watch.
    this.#hasChangesBefore = false
    await this.#cluster.change(post(this.#path, { ts: `${this.#unsaved}` }), { timeout: WATCH_SAVE_TIMEOUT_MS, signal }).then(
      () => (this.#unsaved = undefined),
      (error: EblaError) => isResumable(error) || Promise.reject(error),
    )
  }
}

const decodeKeys = (wire: WireKeys) => ({ from: unescape(wire.from, wire), to: unescape(wire.to, wire) })

function decodeHold(wire: WireHold): Hold {
  const { table, name, ts, lag_ms: lagMs, held_until: until } = wire
  return { table, name, ...decodeKeys(wire), ts: ts === null ? null : BigInt(ts), lagMs, heldUntilMs: until === null ? null : Date.parse(until) }
}
