// Single rows, ranges and batches.

import { type Bytes, duration, type Escapable, escape, fromBytes, type Query, tablePath, toBytes, unescape, type Value } from './bytes.js'
import type { Cluster } from './cluster.js'
import { check, checkFields, EblaError, hasReason, nullIf } from './error.js'
import { type Json, stringify } from './json.js'
import { list, type ListOptions } from './pages.js'
import { type CallOptions, checkOptions } from './scope.js'
import { readBytes, type Request, type Response } from './transport.js'

export interface Row {
  key: Bytes
  value: Value
  /** The timestamp of this version. */
  ts: bigint
  /** When the row expires, in milliseconds since 1970. It is absent if the row does not. */
  expiresMs?: number
  /** Whether the row ends with a lease. `range` and `getMany` report it, and `get` does not. */
  leased?: true
  /** The columns, in a range of a table with a schema. */
  row?: Record<string, Json>
}

/** A key must meet all given bounds. `from` is inclusive and `to` is exclusive. */
export interface KeyRange {
  prefix?: Bytes
  from?: Bytes
  to?: Bytes
}

export interface ReadOptions extends CallOptions {
  /** Reads the past: a `ts`, an RFC 3339 time, or an age such as `-5m`. */
  at?: bigint | string
}

/** `at`, `bounded` and `session` exclude each other. */
export interface GetOptions extends ReadOptions {
  /** Reads from any copy with at most this staleness, in milliseconds. */
  bounded?: number
  /** Reads from any copy that has the write with this `session`. */
  session?: string
}

export interface RangeOptions extends KeyRange, ListOptions, ReadOptions {
  /** Only the keys after this one, in the order of the scan. */
  after?: Bytes
  reverse?: boolean
  /** Leaves the values empty. */
  keysOnly?: boolean
}

export interface WriteOptions extends CallOptions {
  /** The acknowledgement level. The default is the table's. */
  ack?: 'local' | 'leader' | 'in-sync' | `copies=${number}`
}

export interface CommitOptions extends WriteOptions {
  /** A lease or its id. The rows that the call sets are deleted when the lease ends. */
  lease?: { readonly id: string } | string
}

export type Condition = { absent: true } | { ts: bigint } | { value: Bytes }

export interface DeleteOptions extends WriteOptions {
  if?: Condition
}

/** A time to live in milliseconds, or `off` for a permanent row. The default is the table's. */
export type Ttl = number | 'off'

export interface SetOptions extends DeleteOptions, CommitOptions {
  ttl?: Ttl
}

export interface AddOptions extends WriteOptions {
  /** Applies only if the add creates the counter. */
  ttl?: Ttl
}

export type Operation =
  | { type: 'set'; key: Bytes; value: Bytes; ttl?: Ttl; if?: Condition }
  | { type: 'delete'; key: Bytes; if?: Condition }
  | { type: 'add'; key: Bytes; delta: bigint | number; ttl?: Ttl; if?: Condition }
  | { type: 'delete_range'; from: Bytes; to: Bytes }

export interface Committed {
  /** The commit timestamp. */
  ts: bigint
  /** Lets `get` read this write from any copy. It is not enumerable, so a spread copies only `ts`. */
  session?: string
}

export interface WireRow extends Escapable {
  key: string
  value?: string
  counter?: string
  ts: string
  expires_ms?: number
  leased?: true
  row?: Record<string, Json>
  cells?: unknown
}

export const wrongShape = () => new EblaError('WRONG_SHAPE', 'this client reads no wide rows or points: use sql(), or the HTTP API')

export function decodeRow(wire: WireRow): Row {
  if (wire.cells) throw wrongShape()
  const value = wire.counter ? BigInt(wire.counter) : unescape(wire.value ?? '', wire)
  const { leased, row } = wire
  return { key: unescape(wire.key, wire), value, ts: BigInt(wire.ts), ...decodeExpiry(wire.expires_ms), ...(leased && { leased }), ...(row && { row }) }
}

const decodeExpiry = (ms: number | string | undefined) => (ms === undefined ? {} : { expiresMs: Number(ms) })

const encodeTtl = (ttl: Ttl | undefined) => (ttl === 'off' ? ttl : duration(ttl))

/** The query parameters of a commit. */
export function commitQuery({ ack, lease }: CommitOptions): Query {
  const id = typeof lease === 'object' ? lease?.id : lease
  check(lease === undefined || typeof id === 'string', 'lease must be a lease or its id: await db.lease() first')
  return { ack, lease: id }
}

/** The JSON of an operation. Its byte fields are escaped. */
export function encodeOperation(op: Operation): object {
  switch (op?.type) {
    case 'set':
      checkFields(op, ['type', 'key', 'value', 'ttl', 'if'])
      return { type: op.type, key: escape(op.key), value: escape(op.value), ttl: encodeTtl(op.ttl), if: encodeCondition(op.if) }
    case 'delete':
      checkFields(op, ['type', 'key', 'if'])
      return { type: op.type, key: escape(op.key), if: encodeCondition(op.if) }
    case 'add':
      checkFields(op, ['type', 'key', 'delta', 'ttl', 'if'])
      return { type: op.type, key: escape(op.key), delta: integer(op.delta), ttl: encodeTtl(op.ttl), if: encodeCondition(op.if) }
    case 'delete_range':
      checkFields(op, ['type', 'from', 'to'])
      return { type: op.type, from: escape(op.from), to: escape(op.to) }
    default:
      check(false, 'the type of an operation must be set, delete, add or delete_range')
  }
}

export async function get(cluster: Cluster, table: string, key: Bytes, options: GetOptions): Promise<Row | null> {
  checkOptions(options, 'at', 'bounded', 'session')
  const keyBytes = toBytes(key)
  async function decode(response: Response): Promise<Row> {
    const [data, type] = [fromBytes(await readBytes(response)), response.header('content-type')?.split(';')[0]]
    if (type === 'application/json') throw wrongShape()
    const ts = response.header('etag')?.match(/"(\d+)/)?.[1]
    check(ts, 'the response has no ETag of Ebla: check the URL, and that proxies keep this header')
    const value = type === 'text/plain' ? BigInt(String(data)) : data
    return { key: fromBytes(keyBytes), value, ts: BigInt(ts), ...decodeExpiry(response.header('ebla-expires-ms')) }
  }
  const path = tablePath(table, '/rows/-', { key, at: options.at, bounded: duration(options.bounded), session: options.session })
  return cluster.read({ path }, options, decode).catch(nullIf('KEY_NOT_FOUND'))
}

export async function* range(cluster: Cluster, table: string, options: RangeOptions): AsyncGenerator<Row, void> {
  checkOptions(options, 'prefix', 'from', 'to', 'after', 'limit', 'reverse', 'keysOnly', 'at')
  const { prefix, from, to, after, reverse, keysOnly, at } = options
  const path = tablePath(table, '/rows', { prefix, from, to, after, reverse, keys_only: keysOnly, at })
  for await (const wire of list<WireRow>(cluster, path, options)) yield decodeRow(wire)
}

export async function set(cluster: Cluster, table: string, key: Bytes, value: Bytes, options: SetOptions): Promise<Committed> {
  checkOptions(options, 'ttl', 'if', 'ack', 'lease')
  const { ttl, if: condition, ...rest } = options
  if (condition !== undefined) return batch(cluster, table, [{ type: 'set', key, value, ttl, if: condition }], rest)
  const path = tablePath(table, '/rows/-', { key: toBytes(key), ttl: encodeTtl(ttl), ...commitQuery(rest) })
  return commit(cluster, { method: 'PUT', path, body: toBytes(value) }, rest)
}

export async function remove(cluster: Cluster, table: string, key: Bytes, options: DeleteOptions): Promise<Committed> {
  checkOptions(options, 'if', 'ack')
  const { if: condition, ...rest } = options
  return batch(cluster, table, [{ type: 'delete', key, if: condition }], rest)
}

export async function add(cluster: Cluster, table: string, key: Bytes, delta: bigint | number, options: AddOptions): Promise<bigint | null> {
  checkOptions(options, 'ttl', 'ack')
  const path = tablePath(table, '/rows/-:add', { key: toBytes(key), ttl: encodeTtl(options.ttl), ack: options.ack })
  const { counter } = await cluster.write<{ counter?: string }>({ method: 'POST', path, body: toBytes(`${integer(delta)}`) }, options)
  return counter ? BigInt(counter) : null
}

export async function batch(cluster: Cluster, table: string, ops: readonly Operation[], options: CommitOptions): Promise<Committed> {
  checkOptions(options, 'ack', 'lease')
  check(typeof ops?.map === 'function', 'give the operations of a batch as an array')
  const body = toBytes(stringify(ops.map(op => ({ ...encodeOperation(op), escaped: true }))))
  return commit(cluster, { method: 'POST', path: tablePath(table, ':write', commitQuery(options)), body }, options)
}

async function commit(cluster: Cluster, request: Request, options: CallOptions): Promise<Committed> {
  const { ts, session } = await cluster.write<{ ts: string; session?: string | null }>(request, options).catch(throwWithFound)
  return Object.defineProperty({ ts: BigInt(ts) }, 'session', { value: session ?? undefined, writable: true })
}

function throwWithFound(error: unknown): never {
  if (!hasReason(error, 'CONDITION_FAILED') || !error.details.found) throw error
  const { found, ...details } = error.details
  throw Object.assign(error, { found: decodeRow(found as WireRow), details })
}

function integer(delta: bigint | number): bigint {
  const fits = typeof delta === 'bigint' ? delta === BigInt.asIntN(64, delta) : Number.isSafeInteger(delta)
  check(fits, 'delta must be a safe integer, or a bigint of 64 bits')
  return BigInt(delta)
}

function encodeCondition(condition?: Condition): object | undefined {
  if (condition === undefined) return undefined
  checkFields(condition, ['absent', 'ts', 'value'])
  check(Object.keys(condition).length === 1, 'a condition must have one of absent, ts and value')
  return 'ts' in condition ? { ts: `${condition.ts}` } : 'value' in condition ? { value: escape(condition.value) } : condition
}
