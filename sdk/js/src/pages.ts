// Lists of any length. A page is read whole before it is yielded, so a retry repeats nothing and a slow reader holds no connection.

import type { Cluster } from './cluster.js'
import { check, fromWire, type WireError, withDefinite } from './error.js'
import { parse } from './json.js'
import { PAGE_BYTES, PAGE_ROWS_FIRST, PAGE_ROWS_MAX } from './limits.js'
import { type CallOptions, Scope } from './scope.js'
import { readLines, type Response } from './transport.js'

export interface ListOptions extends CallOptions {
  /** The most items to return. The default is all. */
  limit?: number
}

export function limitOf({ limit = Infinity }: ListOptions): number {
  check(limit === Infinity || (Number.isInteger(limit) && limit >= 0), 'limit must be a whole number, at least 0')
  return limit
}

/** Follows `next`, which has the position and the timestamp, and is valid at every server. */
export async function* list<T extends object>(cluster: Cluster, first: string, options: ListOptions): AsyncGenerator<T, void> {
  let path: string | null = first
  for (let left = limitOf(options), size = PAGE_ROWS_FIRST; path && left > 0; ) {
    path = `${path.replace(/([?&])limit=\d+/, '$1')}&limit=${Math.min(left, size)}`
    const { items, next, bytes }: Page<T> = await cluster.read({ path }, options, readPage<T>)
    for (const item of items) {
      if (options.signal?.aborted) throw withDefinite(new Scope(options.signal).error!, true)
      yield item
    }
    left -= items.length
    size = Math.min(8 * size, Math.ceil((size * PAGE_BYTES) / bytes), PAGE_ROWS_MAX)
    path = next
  }
}

interface Page<T> {
  items: T[]
  next: string | null
  bytes: number
}

async function readPage<T extends object>({ body }: Response): Promise<Page<T>> {
  const items: T[] = []
  let bytes = 0
  for await (const line of readLines(body)) {
    items.push(parse(line))
    bytes += line.length
  }
  const last = items.pop() as (WireError & { next?: string | null }) | undefined
  if (last?.next === undefined) throw new Error('the response was truncated')
  if (last.reason) throw fromWire(last)
  return { items, next: last.next, bytes }
}
