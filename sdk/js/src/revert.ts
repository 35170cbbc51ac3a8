// Makes the rows of a prefix what they were at an earlier time.
// A revert is not sent twice: the second would report the wrong `before`, and undo the writes that the first has skipped.

import { type Bytes, escape, tablePath, toBytes } from './bytes.js'
import type { Cluster } from './cluster.js'
import { isTransient, toEblaError, withDefinite } from './error.js'
import { stringify } from './json.js'
import { type CallOptions, checkOptions } from './scope.js'
import { readJson } from './transport.js'

/** It needs `to`, `source` or both. */
export interface RevertOptions extends CallOptions {
  /** The time to return to: a `ts`, an RFC 3339 time, or an age such as `-10m`. */
  to?: bigint | string
  /** Takes the old rows from this table, such as a restored backup. */
  source?: string
  /** Only counts the rows that would change. */
  dryRun?: boolean
}

export interface Reverted {
  /** Rows that were missing or different. */
  restored: number
  /** Rows that did not exist then, or would have expired by now. */
  deleted: number
  unchanged: number
  /** Rows that another client wrote while the revert ran. They keep that write. */
  skipped: number
  /** The timestamp that the rows have returned to. It is `null` for the present rows of a `source`. */
  to: bigint | null
  /** The time before the revert. A revert to it undoes this one. */
  before: bigint
}

type WireReverted = Omit<Reverted, 'to' | 'before'> & { to: string | null; before: string }

export async function revert(cluster: Cluster, table: string, prefix: Bytes, options: RevertOptions): Promise<Reverted> {
  checkOptions(options, 'to', 'source', 'dryRun')
  const fields = { prefix: escape(prefix), to: options.to?.toString(), source: options.source, dry_run: options.dryRun, escaped: true }
  const request = { method: 'POST', path: tablePath(table, ':revert'), body: toBytes(stringify(fields)) }
  const { restored, deleted, unchanged, skipped, to, before } = await cluster.retry(options, async attempt => {
    await cluster.probe(attempt)
    attempt.sent = options.dryRun ? 'read' : 'once'
    // A revert is silent while it runs. One that cannot be repeated waits until its deadline.
    const stop = options.dryRun ? cluster.monitor(attempt) : undefined
    try {
      return await readJson<WireReverted>(await cluster.send({ ...attempt, silenceMs: Infinity }, request))
    } catch (thrown) {
      // The error may be that of one batch, after others have been written.
      const error = toEblaError(thrown)
      throw isTransient(error) ? withDefinite(error, false) : error
    } finally {
      stop?.()
    }
  })
  return { restored, deleted, unchanged, skipped, to: to === null ? null : BigInt(to), before: BigInt(before) }
}
