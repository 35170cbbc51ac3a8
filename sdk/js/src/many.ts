// Several rows and ranges at one timestamp.

import { type Bytes, escape, tablePath, toBytes } from './bytes.js'
import type { Cluster } from './cluster.js'
import { check, checkFields } from './error.js'
import { stringify } from './json.js'
import { limitOf } from './pages.js'
import { decodeRow, type ReadOptions, type Row, type WireRow } from './rows.js'
import { checkOptions } from './scope.js'

export interface GetManyOptions extends ReadOptions {
  prefixes?: readonly Bytes[]
  /** `from` is inclusive and `to` is exclusive. */
  ranges?: readonly { from?: Bytes; to?: Bytes }[]
  /** The most rows of each prefix and range. The default is all. */
  limit?: number
  /** Reads each prefix and range in descending key order. */
  reverse?: boolean
}

/** Each array has the order of the request. */
export interface ManyRows {
  /** `null` where a key has no row. */
  rows: (Row | null)[]
  prefixes: Row[][]
  ranges: Row[][]
  /** The timestamp at which all were read. */
  ts: bigint
}

interface WireManyRows {
  rows: (WireRow | null)[]
  /** Those of the prefixes come first. */
  ranges: WireRow[][]
  ts: string
}

export async function getMany(cluster: Cluster, table: string, keys: readonly Bytes[], options: GetManyOptions): Promise<ManyRows> {
  checkOptions(options, 'prefixes', 'ranges', 'limit', 'reverse', 'at')
  const { prefixes = [], ranges = [], reverse, at } = options
  check([keys, prefixes, ranges].every(Array.isArray), 'give the keys, prefixes and ranges as arrays')
  for (const range of ranges) checkFields(range, ['from', 'to'])
  const limit = limitOf(options)
  const fields = {
    keys: keys.map(escape),
    prefix: prefixes.map(escape),
    from: ranges.map(({ from = '' }) => escape(from)),
    to: ranges.map(({ to = '' }) => escape(to)),
    // The server refuses a limit of 0.
    limit: limit === Infinity ? undefined : Math.max(limit, 1),
    reverse,
    at: at?.toString(),
    escaped: true,
  }
  const wire = await cluster.read<WireManyRows>({ method: 'POST', path: tablePath(table, ':get'), body: toBytes(stringify(fields)) }, options)
  const lists = wire.ranges.map(rows => rows.slice(0, limit).map(decodeRow))
  const rows = wire.rows.map(row => row && decodeRow(row))
  return { rows, prefixes: lists.slice(0, prefixes.length), ranges: lists.slice(prefixes.length), ts: BigInt(wire.ts) }
}
