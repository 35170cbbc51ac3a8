// Watches over server-sent events. The server delivers at least once from a token, and this file drops the repeats.

import { type Bytes, tablePath, toBinary, unescape, type Value } from './bytes.js'
import type { Cluster, RetryOptions } from './cluster.js'
import { fromWire, isResumable, toEblaError } from './error.js'
import { decodeFile, type FileInfo, type WireFile } from './files.js'
import { Bookmark } from './holds.js'
import { parse } from './json.js'
import { REMEMBERED_CHANGES_MAX } from './limits.js'
import { decodeMessage, type LogMessage, type WireMessage } from './logs.js'
import { decodeRow, type KeyRange, type WireRow, wrongShape } from './rows.js'
import { backoffMs, type CallOptions, checkOptions, onAbort, type Scope } from './scope.js'
import { type Opening, openStream } from './stream.js'
import { readLines } from './transport.js'
import { openShared } from './watch-socket.js'

export interface WatchOptions extends KeyRange, CallOptions {
  /** Only this row, file or topic. */
  key?: Bytes
  /** Starts after an event's `token`, a `ts`, a time, or the offset of a message. */
  since?: string | bigint
  /** Starts with the current rows. */
  snapshot?: boolean
  /** Also delivers `resolved` events. The first one marks the end of a snapshot. */
  resolved?: boolean
  /** Continues at the position that the cluster keeps under this name. `since` and `snapshot` count only for a new name. */
  name?: string
  /** Adds `oldValue` to each `set`, `delete` and `expire` of a row that existed. */
  oldValues?: boolean
}

/** docs/watch.md describes the types. A stored file is a `file` event, and a deleted one has its path in `key`. */
export type Change =
  | { type: 'set'; key: Bytes; value: Value; ts: bigint; oldValue?: Bytes }
  | { type: 'delete' | 'expire'; key: Bytes; ts: bigint; reason?: string; oldValue?: Bytes }
  | { type: 'delete_range'; from: Bytes; to: Bytes; ts: bigint }
  | { type: 'break'; from: Bytes; to: Bytes; reason: string }
  | { type: 'resolved'; ts: bigint }
  | ({ type: 'file' } & FileInfo)
  | ({ type: 'message'; ts: bigint } & LogMessage)

export type WatchEvent = Change & { token: string }

type WireEvent = WireRow & WireFile & WireMessage & { type: string; from: string; to: string; reason: string; old_value?: string }

export function watch(cluster: Cluster, table: string, options: WatchOptions): Opening<WatchEvent> {
  return openStream(cluster, options, async scope => {
    checkOptions(options, 'key', 'prefix', 'from', 'to', 'since', 'snapshot', 'resolved', 'name', 'oldValues')
    const { key, prefix, from, to, since, snapshot, name, oldValues, timeout } = options
    const path = (start: object) => tablePath(table, '/watch', { key, prefix, from, to, old_values: oldValues || undefined, ...start })
    const delivered = new Delivered()
    const bookmark = name === undefined ? undefined : new Bookmark(cluster, table, name)
    let events = await connect(cluster, table, path({ since, snapshot, name }), scope, { timeout })
    let token = ''
    return async () => {
      for (;;) {
        // The program has asked for another event, so it has dealt with the earlier ones.
        if (bookmark) await bookmark.saveIfDue(scope.signal)
        const { done, value: event } = await events.next()
        if (done) {
          await scope.sleep(backoffMs(3))
          events = await connect(cluster, table, path({ since: token }), scope, { resumes: true })
          continue
        }
        token = event.token
        bookmark?.note(event)
        if (delivered.admit(event) && (event.type !== 'resolved' || options.resolved)) return event
      }
    }
  })
}

/** Returns the events of one connection: at least one, so there is always a token. They end if the watch can resume. */
async function connect(cluster: Cluster, table: string, path: string, scope: Scope, options: RetryOptions): Promise<AsyncGenerator<WatchEvent, void>> {
  const { lines, first, connection } = await cluster.retry({ ...options, signal: scope.signal }, async attempt => {
    const shared = cluster.transport.hasFewConnections ? await openShared(cluster, attempt, table, path.split('?')[1]) : null
    const lines = readLines(shared ?? (await cluster.send(attempt, { path, dedicated: true })).body)
    return { lines, first: await readEvent(lines), connection: attempt.scope }
  })
  const unlink = onAbort(scope.signal, () => connection.abort(scope.error!))
  async function* events() {
    try {
      yield first
      for (;;) yield await readEvent(lines)
    } catch (thrown) {
      const error = toEblaError(thrown)
      connection.abort(error)
      unlink()
      if (!isResumable(error)) throw error
    }
  }
  return events()
}

async function readEvent(lines: AsyncGenerator<string, void>): Promise<WatchEvent> {
  for (let token = '', failed = false; ; ) {
    const { done, value: line } = await lines.next()
    if (done) throw new Error('the server ended the watch')
    if (line.startsWith('id: ')) token = line.slice(4)
    failed ||= line === 'event: failed'
    if (!line.startsWith('data: ')) continue
    if (failed) throw fromWire(parse(line.slice(6)))
    return { ...decodeChange(parse(line.slice(6))), token }
  }
}

function decodeChange(wire: WireEvent): Change {
  const { type, reason } = wire
  const old = wire.old_value === undefined ? {} : { oldValue: unescape(wire.old_value, wire) }
  switch (type) {
    case 'set':
      return wire.path ? { type: 'file', ...decodeFile(wire) } : { type, ...decodeRow(wire), ...old }
    case 'delete':
    case 'expire':
      return { type, key: wire.path ?? unescape(wire.key, wire), ts: BigInt(wire.ts), ...(reason && { reason }), ...old }
    case 'delete_range':
      return { type, from: unescape(wire.from, wire), to: unescape(wire.to, wire), ts: BigInt(wire.ts) }
    case 'break':
      return { type, from: unescape(wire.from, wire), to: unescape(wire.to, wire), reason }
    case 'resolved':
      return { type, ts: BigInt(wire.ts) }
    case 'message':
      // An offset begins with the timestamp.
      return { type, ...decodeMessage(wire), ts: BigInt(`0x${wire.offset.slice(0, 16)}`) }
    default:
      throw wrongShape()
  }
}

/** The delivered changes above the last resolved timestamp. Only those can come again. Keys are binary strings. */
class Delivered {
  readonly #rows = new Map<string, { key: string; ts: bigint }>()
  #ranges: { from: string; to: string; ts: bigint }[] = []

  /** Notes a change, and returns whether it is new. */
  admit(change: Change): boolean {
    switch (change.type) {
      case 'resolved':
        for (const [id, { ts }] of this.#rows) if (ts <= change.ts) this.#rows.delete(id)
        this.#ranges = this.#ranges.filter(({ ts }) => ts > change.ts)
        return true
      case 'break': {
        const range = { from: toBinary(change.from), to: toBinary(change.to) }
        for (const [id, { key }] of this.#rows) if (contains(range, key)) this.#rows.delete(id)
        return true
      }
      case 'delete_range': {
        const [from, to] = [toBinary(change.from), toBinary(change.to)]
        if (this.#ranges.some(range => range.ts === change.ts && range.from === from && range.to === to)) return false
        this.#ranges.push({ from, to, ts: change.ts })
        return true
      }
      case 'delete':
      case 'expire':
        // A range delete can come again as single deletes.
        if (this.#ranges.some(range => range.ts === change.ts && contains(range, toBinary(change.key)))) return false
        return this.#admitRow(change.key, change.ts, 'gone')
      case 'set':
        return this.#admitRow(change.key, change.ts)
      case 'file':
        return this.#admitRow(change.path, change.ts)
      case 'message':
        return this.#admitRow(change.topic, change.ts, `${change.lane}/${change.offset}`)
    }
  }

  #admitRow(bytes: Bytes, ts: bigint, detail = ''): boolean {
    const key = toBinary(bytes)
    const id = `${ts} ${detail} ${key}`
    if (this.#rows.has(id)) return false
    if (this.#rows.size === REMEMBERED_CHANGES_MAX) this.#rows.clear()
    this.#rows.set(id, { key, ts })
    return true
  }
}

const contains = ({ from, to }: { from: string; to: string }, key: string) => key >= from && (!to || key < to)
