// Full-text search. docs/search.md describes queries and options.

import { type Bytes, type Escapable, tablePath, toBytes, unescape } from './bytes.js'
import type { Cluster } from './cluster.js'
import { type Json, stringify } from './json.js'
import { type CallOptions, checkOptions } from './scope.js'

export interface SearchOptions extends CallOptions {
  match?: 'all' | 'any'
  /** Takes the last word as a prefix. */
  asYouType?: boolean
  typos?: 'auto' | 'off'
  /** A SQL condition on facet and filter fields. */
  where?: string
  facet?: string[]
  facetLimit?: number
  /** Such as `price:desc`. */
  sort?: string
  highlight?: string[]
  /** Searches only keys with this prefix. */
  prefix?: string
  pageSize?: number
  /** The `next` of the previous page. */
  page?: string
  /** Waits until the index has all earlier writes. */
  fresh?: boolean
}

export interface SearchHit<R = Record<string, Json>> {
  key: Bytes
  score: number
  ts: bigint
  row: R
  /** Plain text, with spans in Unicode code points. */
  highlights: Record<string, { text: string; spans: [number, number][] }>
}

export interface SearchResult<R = Record<string, Json>> {
  hits: SearchHit<R>[]
  total: number
  facets: Record<string, { values: { value: Json; count: number; from?: Json; to?: Json }[]; exact: boolean }>
  /** The index has every write up to this timestamp. */
  indexedTs: bigint
  next: string | null
}

interface WireResult<R> extends Pick<SearchResult, 'total' | 'facets' | 'next'> {
  hits: (Omit<SearchHit<R>, 'key' | 'ts'> & Escapable & { key: string; ts: string })[]
  indexed_ts: string
}

export async function search<R>(cluster: Cluster, table: string, query: string, options: SearchOptions): Promise<SearchResult<R>> {
  const names = ['match', 'asYouType', 'typos', 'where', 'facet', 'facetLimit', 'sort', 'highlight', 'prefix', 'pageSize', 'page', 'fresh'] as const
  checkOptions(options, ...names)
  const fields = Object.fromEntries(names.map(name => [name.replace(/[A-Z]/g, '_$&').toLowerCase(), options[name]]))
  const request = { method: 'POST', path: tablePath(table, ':search'), body: toBytes(stringify({ query, ...fields })) }
  const { hits, total, facets, indexed_ts, next } = await cluster.read<WireResult<R>>(request, options)
  return {
    hits: hits.map(hit => ({ key: unescape(hit.key, hit), score: hit.score, ts: BigInt(hit.ts), row: hit.row, highlights: hit.highlights })),
    total,
    facets,
    indexedTs: BigInt(indexed_ts),
    next,
  }
}
