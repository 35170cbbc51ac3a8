// The usage and the quotas of prefixes.

import { type Bytes, type Escapable, escape, tablePath, toBytes, unescape } from './bytes.js'
import type { Cluster } from './cluster.js'
import { check } from './error.js'
import { type CallOptions, checkOptions } from './scope.js'
import { post } from './transport.js'

export interface UsageOptions extends CallOptions {
  /** Only keys with this prefix. The depth counts from its end. */
  prefix?: Bytes
  /** A prefix ends with the separator of this number: 1 unless given. With 0 there is one total. */
  depth?: number
  /** What separates the parts of a key: `/` unless given. */
  separator?: Bytes
  /** Counts every row. Otherwise prefixes above a few megabytes are estimated. */
  exact?: boolean
}

/** The live rows of a prefix. */
export interface PrefixUsage {
  prefix: Bytes
  rows: number
  /** Of keys and values, before compression and replication. */
  bytes: number
  /** It is `null` if the prefix has no quota. */
  quotaBytes: number | null
}

type WireUsage = Escapable & { prefix: string; rows: number; bytes: number; quota_bytes: number | bigint | null }

export async function usage(cluster: Cluster, table: string, options: UsageOptions): Promise<PrefixUsage[]> {
  checkOptions(options, 'prefix', 'depth', 'separator', 'exact')
  const { prefix, depth, separator, exact } = options
  return read(cluster, tablePath(table, '/usage', { prefix, depth, separator, exact }), options)
}

export async function listQuotas(cluster: Cluster, table: string, options: CallOptions): Promise<PrefixUsage[]> {
  checkOptions(options)
  return read(cluster, tablePath(table, '/quotas'), options)
}

export async function setQuota(cluster: Cluster, table: string, prefix: Bytes, maxBytes: number, options: CallOptions): Promise<void> {
  checkOptions(options)
  check(Number.isSafeInteger(maxBytes) && maxBytes > 0, 'a quota must be a whole number of bytes above 0')
  await cluster.change(post(tablePath(table, '/quotas'), { prefix: escape(prefix), max_bytes: `${maxBytes}`, escaped: true }), options)
}

export async function removeQuota(cluster: Cluster, table: string, prefix: Bytes, options: CallOptions): Promise<void> {
  checkOptions(options)
  await cluster.change({ method: 'DELETE', path: tablePath(table, '/quotas', { prefix: toBytes(prefix) }) }, options)
}

async function read(cluster: Cluster, path: string, options: CallOptions): Promise<PrefixUsage[]> {
  const prefixes = await cluster.retry(options, attempt => cluster.sendSlow<WireUsage[]>(attempt, { path }))
  return prefixes.map(wire => {
    const { rows, bytes, quota_bytes: quota } = wire
    return { prefix: unescape(wire.prefix, wire), rows, bytes, quotaBytes: quota === null ? null : Number(quota) }
  })
}
