// SQL statements. The server has no idempotency keys for them, so only harmless ones are repeated.

import { duration, fromBinary, isByteArray, randomBytes, toBinary, toBytes, toHex } from './bytes.js'
import type { Cluster } from './cluster.js'
import { check, type EblaError } from './error.js'
import { type Json, stringify } from './json.js'
import { TIMER_MS_MAX } from './limits.js'
import type { ReadOptions } from './rows.js'
import { checkOptions } from './scope.js'
import { readJson } from './transport.js'

export type SqlValue = Json | Uint8Array | SqlValue[]
export type SqlParam = SqlValue | Date | readonly SqlParam[]

export interface SqlOptions extends ReadOptions {
  /** Rows in a page, up to 10,000. */
  pageSize?: number
  /** The `next` of the previous page. */
  page?: string
  /** Permits a write in several batches, which is not atomic. */
  partial?: boolean
  /** Makes materialized views and `search()` wait for earlier writes. */
  fresh?: boolean
  /** Reads at the checkpoint of the tables' indexes. */
  bounded?: boolean
  /** Permits a retry after an unknown outcome. A plain query needs no permission. */
  idempotent?: boolean
}

export interface SqlResult<R = Record<string, SqlValue>> {
  columns: { name: string; type: string }[]
  /** The rows by column name. Of columns with the same name, the last one counts. */
  rows: R[]
  /** The same rows by position. */
  values: SqlValue[][]
  /** Such as `SELECT` or `INSERT`. */
  command: string
  /** The number of rows written or deleted. */
  changed: number | null
  /** The timestamp of the read. */
  ts: bigint | null
  next: string | null
  notes: string[]
}

type WireResult = Omit<SqlResult<Json[]>, 'values' | 'ts'> & { ts: string | null }

export async function run<R>(cluster: Cluster, sql: string, params: readonly SqlParam[], options: SqlOptions): Promise<SqlResult<R>> {
  checkOptions(options, 'at', 'pageSize', 'page', 'partial', 'fresh', 'bounded', 'idempotent')
  check(typeof sql === 'string' && Array.isArray(params), 'give the statement as a string, and its parameters as an array')
  const { at, pageSize, page, partial, fresh, bounded, idempotent } = options
  const timeout = duration(Math.min(options.timeout ?? cluster.timeout, TIMER_MS_MAX))
  const fields = { sql, params: params.map(encodeParam), at: at?.toString(), page_size: pageSize, page, partial, fresh, bounded, timeout }
  const sent = isQuery(sql) ? 'read' : idempotent ? 'idempotent' : 'once'
  const newer: Record<string, unknown> = {
    types: params.some(typeOf) ? params.map(typeOf) : undefined,
    request_id: sent === 'once' && cluster.transport.resends ? toHex(randomBytes(16)) : undefined,
  }
  const encode = () => ({ method: 'POST', path: '/v1/sql', body: toBytes(stringify({ ...fields, ...newer })) })
  let request = encode()
  // A server of an earlier release lacks these fields.
  const recovers = ({ reason, message }: EblaError) => {
    const unknown = Object.keys(newer).find(name => message.startsWith(`the body is malformed (unknown field \`${name}\``))
    if (reason !== 'BAD_REQUEST' || !unknown) return false
    delete newer[unknown]
    request = encode()
    return true
  }
  const { columns, rows, command, changed, ts, next, notes } = await cluster.retry({ ...options, recovers }, async attempt => {
    await cluster.probe(attempt)
    attempt.sent = sent
    // A statement is silent while it runs. One that cannot be repeated waits until its deadline.
    const stop = attempt.sent === 'once' ? undefined : cluster.monitor(attempt)
    return cluster.send({ ...attempt, silenceMs: Infinity }, request).then(readJson<WireResult>).finally(stop)
  })
  const types = columns.map(({ type }) => type.replaceAll('[]', ''))
  const values = rows.map(row => row.map((value, at) => decodeValue(value, types[at])))
  const objects = values.map(row => Object.fromEntries(row.map((value, at) => [columns[at].name, value])) as R)
  return { columns, rows: objects, values, command, changed, ts: ts === null ? null : BigInt(ts), next, notes }
}

/** Whether a statement surely has no effect. A suspect word counts even in a literal. */
const isQuery = (sql: string) =>
  /^[\s(]*(select|with|values|table|show)\b/i.test(sql) && !/;\s*\S|\b(into|update|delete|nextval|setval|pg_notify)\b/i.test(sql)

/** The type of a parameter, if its JSON does not tell it. */
function typeOf(param: unknown): string | null {
  if (param instanceof Date) return 'timestamptz'
  if (isByteArray(param)) return 'bytea'
  if (typeof param === 'bigint') return BigInt.asIntN(64, param) === param ? 'int8' : 'numeric'
  if (typeof param === 'number') return Math.abs(param) <= Number.MAX_SAFE_INTEGER ? null : 'float8'
  if (!Array.isArray(param) || param.some(Array.isArray)) return null
  const items = param.filter(item => item !== null)
  const [element, ...others] = new Set(items.map(item => (typeof item === 'number' ? 'float8' : typeOf(item))))
  return !others.length && items.some(typeOf) ? `${element}[]` : null
}

function encodeParam(param: unknown): unknown {
  check(!['undefined', 'function', 'symbol'].includes(typeof param), `a parameter is of type ${typeof param}: give a value, or null`)
  check(!(param instanceof Date && Number.isNaN(param.getTime())), 'a parameter is an invalid Date: give a valid one, or null')
  if (Array.isArray(param)) return param.map(encodeParam)
  if (isByteArray(param)) return btoa(toBinary(param))
  return typeof param === 'number' && !Number.isFinite(param) ? String(param) : param
}

function decodeValue(value: Json, type: string): SqlValue {
  if (Array.isArray(value)) return value.map(element => decodeValue(element, type))
  if (typeof value === 'object') return value
  if (type === 'bigint') return BigInt(value)
  if (type === 'double' || type === 'real') return Number(value)
  return type === 'bytea' ? fromBinary(atob(value as string)) : value
}
