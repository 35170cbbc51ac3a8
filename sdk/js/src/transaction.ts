// Optimistic transactions. Each read becomes a check, and one request commits the checks with the buffered writes.
// A range is checked as the versions of its rows and the gaps between them, so there are no phantoms.

import { type Bytes, escape, fromBinary, fromBytes, type Query, queryString, toBinary, toBytes, type Value } from './bytes.js'
import type { Cluster } from './cluster.js'
import { check, checkFields, EblaError, hasReason, withDefinite } from './error.js'
import { stringify } from './json.js'
import type { LockHolder } from './leases.js'
import { limitOf } from './pages.js'
import * as rows from './rows.js'
import { backoffMs, type CallOptions, checkOptions, Scope } from './scope.js'

export interface TransactionRow {
  key: Bytes
  value: Value
  /** `null` if this transaction has written the row. */
  ts: bigint | null
  /** As that of a `Row`. It is also absent if this transaction has written the row. */
  expiresMs?: number
}

type RangeOptions = Pick<rows.RangeOptions, 'prefix' | 'from' | 'to' | 'after' | 'limit'>

/** Reads see the transaction's own writes. Writes are buffered until the commit. */
export interface Transaction {
  get(table: string, key: Bytes): Promise<TransactionRow | null>
  /** Reads the whole range, or `limit` rows, before it yields the first. */
  range(table: string, options?: RangeOptions): AsyncGenerator<TransactionRow, void>
  set(table: string, key: Bytes, value: Bytes, options?: { ttl?: rows.Ttl }): void
  delete(table: string, key: Bytes): void
  /** Adds to a counter without reading it, so concurrent adds do not conflict. `ttl` applies only if it creates the counter. */
  add(table: string, key: Bytes, delta: bigint | number, options?: { ttl?: rows.Ttl }): void
  /** Commits only while this holder has its lock. Otherwise the transaction fails with `LOCK_LOST`, and does not run again. */
  checkLock(holder: LockHolder): void
}

type Write = Exclude<rows.Operation, { type: 'delete_range' }>
type Check = { table: string; if: { ts?: string; absent?: true; value?: string } } & ({ key: string } | { from: string; to: string })

/** The keys are binary strings. */
interface TableState {
  reads: Map<string, Promise<rows.Row | null>>
  writes: Map<string, Write[]>
}

export async function transact<T>(cluster: Cluster, work: (tx: Transaction) => T | Promise<T>, options: rows.CommitOptions): Promise<T> {
  checkOptions(options, 'ack', 'lease')
  const query = rows.commitQuery(options)
  const scope = new Scope(cluster.lifetime.signal, options.signal)
  scope.expireIn(options.timeout ?? cluster.timeout, 'the transaction did not commit in time: reduce conflicts, or raise the timeout')
  try {
    for (let conflicts = 0; !scope.error; await scope.sleep(backoffMs(conflicts++))) {
      const tx = new Run(cluster, { signal: scope.signal, timeout: Infinity })
      let result: T
      try {
        result = await scope.race(Promise.resolve(work(tx)))
      } catch (error) {
        // The function may have failed because its reads were inconsistent.
        if ((await tx.abandon()) && !scope.error) throw error
        continue
      }
      if (await tx.commit(query)) return result
    }
    throw withDefinite(scope.error, true)
  } finally {
    scope.release()
  }
}

/** One run of the function. */
class Run implements Transaction {
  readonly #cluster: Cluster
  readonly #options: CallOptions
  readonly #tables = new Map<string, TableState>()
  readonly #checks: Check[] = []
  #writes: object[] = []
  #hasLock = false
  #ended = false

  constructor(cluster: Cluster, options: CallOptions) {
    this.#cluster = cluster
    this.#options = options
  }

  async get(table: string, key: Bytes) {
    const [{ reads, writes }, id] = [this.#table(table), toBinary(key)]
    const own = [...(writes.get(id) ?? [])]
    if (own.some(write => write.type !== 'add')) return overlay(id, null, own)
    const read = reads.get(id) ?? rows.get(this.#cluster, table, key, this.#options).then(row => this.#checkRow(table, id, row))
    reads.set(id, read)
    return overlay(id, await read, own)
  }

  async *range(table: string, options: RangeOptions = {}) {
    checkFields(options, ['prefix', 'from', 'to', 'after', 'limit'])
    const [{ writes }, [from, to], limit] = [this.#table(table), bounds(options), limitOf(options)]
    if (!limit || (to && from >= to)) return
    const written = [...writes.keys()].filter(id => id >= from && (!to || id < to))
    // Each own write may hide one stored row.
    const needed = limit + written.length
    const stored = new Map<string, rows.Row | null>()
    let gap = from
    for await (const row of rows.range(this.#cluster, table, { ...options, ...this.#options, limit: needed })) {
      const id = toBinary(row.key)
      this.#checkGap(table, gap, id)
      stored.set(id, this.#checkRow(table, id, row))
      gap = `${id}\0`
    }
    if (stored.size < needed) this.#checkGap(table, gap, to)
    const ids = [...new Set([...stored.keys(), ...written])].sort()
    yield* ids.flatMap(id => overlay(id, stored.get(id) ?? null, writes.get(id) ?? []) ?? []).slice(0, limit)
  }

  set(table: string, key: Bytes, value: Bytes, options: { ttl?: rows.Ttl } = {}) {
    checkFields(options, ['ttl'])
    this.#write(table, { type: 'set', key, value: fromBytes(toBytes(value)), ...options })
  }

  delete(table: string, key: Bytes) {
    this.#write(table, { type: 'delete', key })
  }

  add(table: string, key: Bytes, delta: bigint | number, options: { ttl?: rows.Ttl } = {}) {
    checkFields(options, ['ttl'])
    this.#write(table, { type: 'add', key, delta, ...options })
  }

  /** The value of a lock's row is its fence. Unlike the version, it stays the same through renewals. */
  checkLock(holder: LockHolder) {
    check(typeof holder?.fence === 'bigint', 'give a lock, or its table, key and fence: await db.lock() first')
    this.#table(holder.table)
    this.#checks.push({ table: holder.table, key: escape(holder.key), if: { value: `${holder.fence}` } })
    this.#hasLock = true
  }

  /** Drops the writes. Returns false if a read is known to be stale. */
  abandon(): Promise<boolean> {
    this.#writes = []
    return this.commit().catch(() => true)
  }

  /** Returns false if a read is stale and nothing was written. */
  async commit(query: Query = {}): Promise<boolean> {
    this.#ended = true
    if (!this.#writes.length && this.#checks.length <= 1 && !this.#hasLock) return true
    const elements = [...this.#checks.map(each => ({ type: 'check', ...each })), ...this.#writes]
    const body = toBytes(stringify(elements.map(element => ({ ...element, escaped: true }))))
    const request = { method: 'POST', path: `/v1/transactions?${queryString(query)}`, body }
    // A version never returns. So once its check has failed, a try with an unknown outcome has committed or never will.
    // One more try with the same key tells which.
    let stale = 0
    const recovers = (error: EblaError, uncertain: boolean) => uncertain && !!this.#failedCheck(error)?.if.ts && ++stale === 1
    try {
      await this.#cluster.write(request, { ...this.#options, recovers })
      return true
    } catch (error) {
      if (!hasReason(error, 'CONDITION_FAILED')) throw error
      if (this.#failedCheck(error)?.if.value) {
        throw new EblaError('LOCK_LOST', 'the lock has expired or was released: stop the work, and take it again', { definite: error.definite })
      }
      if (error.definite || stale > 0 || !this.#writes.length) return false
      throw error
    }
  }

  #failedCheck(error: EblaError): Check | undefined {
    return error.reason === 'CONDITION_FAILED' ? this.#checks[Number(error.details.element)] : undefined
  }

  #table(name: string): TableState {
    check(!this.#ended, 'the transaction has ended: await its calls inside its function')
    const state: TableState = this.#tables.get(name) ?? { reads: new Map(), writes: new Map() }
    this.#tables.set(name, state)
    return state
  }

  #write(table: string, write: Write): void {
    const [{ writes }, id] = [this.#table(table), toBinary(write.key)]
    this.#writes.push({ table, ...rows.encodeOperation(write) })
    if (!writes.get(id)?.push(write)) writes.set(id, [write])
  }

  #checkRow(table: string, id: string, row: rows.Row | null) {
    this.#checks.push({ table, key: escape(fromBinary(id)), if: row ? { ts: `${row.ts}` } : { absent: true } })
    return row
  }

  #checkGap(table: string, from: string, to: string): void {
    if (!to || from < to) this.#checks.push({ table, from: escape(fromBinary(from)), to: escape(fromBinary(to)), if: { absent: true } })
  }
}

/** A stored row after the transaction's writes to it. */
function overlay(id: string, stored: rows.Row | null, writes: Write[]): TransactionRow | null {
  if (!writes.length) return stored
  let value = stored?.value
  for (const write of writes) {
    if (write.type !== 'add') value = write.type === 'set' ? write.value : undefined
    else if (value === undefined || typeof value === 'bigint') value = (value ?? 0n) + BigInt(write.delta)
    else throw new EblaError('NOT_A_COUNTER', 'the transaction adds to a row that holds bytes: delete the row first')
  }
  return value === undefined ? null : { key: fromBytes(fromBinary(id)), value, ts: null }
}

/** The start and end of a range as binary strings. An empty end is that of the table. */
function bounds({ prefix = '', from = '', to = '', after = '' }: RangeOptions): [string, string] {
  const abovePrefix = toBinary(prefix).replace(/\xff+$/, '').replace(/.$/s, last => String.fromCharCode(last.charCodeAt(0) + 1))
  const aboveAfter = after.length ? `${toBinary(after)}\0` : ''
  return [[toBinary(prefix), toBinary(from), aboveAfter].sort()[2], [abovePrefix, toBinary(to)].filter(Boolean).sort()[0] ?? '']
}
