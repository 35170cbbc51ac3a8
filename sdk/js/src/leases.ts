/// <reference lib="esnext.disposable" preserve="true" />
// Leases and locks. A request for one may be sent twice: what the first try has got is never used, and expires.

import { type Bytes, duration, escape, tablePath, unescape } from './bytes.js'
import type { Attempt, Cluster } from './cluster.js'
import { check, type EblaError, withDefinite } from './error.js'
import { LOCK_TTL_MS_DEFAULT, LOCK_WAIT_MS_MAX } from './limits.js'
import { Renewal } from './renewal.js'
import { type CallOptions, checkOptions } from './scope.js'
import { post, readJson } from './transport.js'

/** A lease that renews itself. Disposing of it revokes it, and ignores errors. */
export interface Lease extends AsyncDisposable {
  /** A secret: whoever knows it can renew and revoke the lease. */
  readonly id: string
  /** Aborts a quarter of the time to live before the lease can expire, or when it has ended. Its reason is an `EblaError`. */
  readonly signal: AbortSignal
  /** Ends the lease, and returns when its rows are deleted. */
  revoke(options?: CallOptions): Promise<void>
}

/** Names one holder of a lock. */
export interface LockHolder {
  readonly table: string
  readonly key: Bytes
  /** The fencing token. It is greater than that of every earlier holder. */
  readonly fence: bigint
}

/** A lock that renews itself. Disposing of it releases it, and ignores errors. */
export interface Lock extends LockHolder, AsyncDisposable {
  /** As that of a `Lease`. */
  readonly signal: AbortSignal
  /** Releases the lock. It fails with `LOCK_LOST` if the lock has expired. */
  unlock(options?: CallOptions): Promise<void>
}

/** `timeout` and `signal` apply until the lock is taken. The timeout is in addition to `wait`. */
export interface LockOptions extends CallOptions {
  /** How long the lock lasts after its last renewal, from 1 second to 24 hours: 10,000 unless given. */
  ttl?: number
  /** How long to wait for the lock before the call fails with `LOCKED`. The default is no limit. */
  wait?: number
}

export async function lease(cluster: Cluster, ttl: number, options: CallOptions): Promise<Lease> {
  checkOptions(options)
  check(ttl !== undefined, 'give the time to live of the lease in milliseconds')
  const request = post('/v1/leases', { ttl: duration(ttl) })
  const { id, sentAt } = await cluster.retry(options, async attempt => {
    attempt.sent = 'idempotent'
    const sentAt = performance.now()
    return { id: (await readJson<{ lease: string }>(await cluster.send(attempt, request))).lease, sentAt }
  })
  const [renew, release] = ['renew', 'revoke'].map(verb => post(`/v1/leases:${verb}`, { lease: id }))
  const renewal = await Renewal.start(cluster, { ttl, sentAt, reason: 'LEASE_NOT_FOUND', renew, release }, options)
  return {
    id,
    get signal() {
      return renewal.signal
    },
    revoke: (options = {}) => renewal.release(options),
    [Symbol.asyncDispose]: () => renewal.dispose(),
  }
}

export async function lock(cluster: Cluster, table: string, key: Bytes, options: LockOptions): Promise<Lock> {
  checkOptions(options, 'ttl', 'wait')
  const { ttl = LOCK_TTL_MS_DEFAULT } = options
  const row = { key: escape(key), escaped: true }
  const { fence, sentAt } = await acquire(cluster, tablePath(table, ':lock'), { ...row, ttl: duration(ttl) }, options)
  const renew = post(tablePath(table, ':renew-lock'), { ...row, fence, ttl: duration(ttl) })
  const release = post(tablePath(table, ':unlock'), { ...row, fence })
  const renewal = await Renewal.start(cluster, { ttl, sentAt, reason: 'LOCK_LOST', renew, release }, options)
  return {
    table,
    key: unescape(row.key, row),
    fence: BigInt(fence),
    get signal() {
      return renewal.signal
    },
    unlock: (options = {}) => renewal.release(options),
    [Symbol.asyncDispose]: () => renewal.dispose(),
  }
}

/** Asks once without waiting, so that a cluster that is down fails the call. Then one long request keeps the place in the queue. */
async function acquire(cluster: Cluster, path: string, fields: object, { wait = Infinity, timeout = cluster.timeout, signal }: LockOptions) {
  check(typeof wait === 'number' && wait >= 0, 'wait must be a number of milliseconds, at least 0')
  const deadline = performance.now() + wait
  const leftMs = () => Math.max(Math.ceil(deadline - performance.now()), 0)
  const mayWait = (error: EblaError) => error.reason === 'LOCKED' && leftMs() > 0
  async function ask(attempt: Attempt, waitMs: number) {
    attempt.sent = 'idempotent'
    const request = { ...post(path, { ...fields, max_wait: `${waitMs}ms` }), dedicated: waitMs > 0 }
    const sentAt = performance.now()
    return { fence: (await cluster.sendSlow<{ fence: string }>(attempt, request)).fence, sentAt }
  }
  return cluster.retry({ timeout, signal }, attempt => ask(attempt, 0)).catch((first: EblaError) => {
    if (!mayWait(first)) throw first
    const waiting = cluster.retry({ timeout: leftMs() + timeout, signal, recovers: mayWait }, attempt => ask(attempt, Math.min(leftMs(), LOCK_WAIT_MS_MAX)))
    return waiting.catch((error: EblaError) => Promise.reject(withDefinite(error, error.definite && first.definite)))
  })
}
