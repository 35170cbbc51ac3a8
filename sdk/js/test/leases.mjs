// Leases and locks, also across broken connections.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict'
import { once } from 'node:events'
import { setTimeout as pause } from 'node:timers/promises'
import { client, dev, mock, pluck, proxy } from './fixture.mjs'

/** It outlasts the pauses of a busy machine. */
const LONG = 600_000

/** Grants everything, and notes the verb of each request. It stays silent where `answers` says no. */
async function granting(answers = async _verb => true) {
  const verbs = []
  const url = await mock(async ({ url = '' }, response) => {
    const verb = url.match(/(\w+)\??$/)?.[1]
    verbs.push(verb)
    if (await answers(verb)) response.end('{"lease":"1","fence":"7"}')
  })
  return { url, verbs }
}

export default {
  async 'the rows of a lease end with it'() {
    const db = client()
    await db.set('t', 'leased/0', '')
    const lease = await db.lease(LONG)
    {
      await using _ = lease
      await db.set('t', 'leased/1', '', { lease })
      await db.set('t', 'leased/2', '', { lease: lease.id, if: { absent: true } })
      await db.batch('t', [{ type: 'set', key: 'leased/3', value: '' }], { lease })
      await db.transaction(tx => tx.set('t', 'leased/4', ''), { lease })
      deepEqual(await pluck('leased', db.range('t', { prefix: 'leased/' })), [undefined, true, true, true, true])
    }
    deepEqual([lease.signal.aborted, await pluck('key', db.range('t', { prefix: 'leased/' }))], [true, ['leased/0']])
    await rejects(db.set('t', 'leased/1', '', { lease }), { reason: 'LEASE_NOT_FOUND', definite: true })
    await lease.revoke()
    await rejects(db.lease(999), { reason: 'BAD_REQUEST' })
  },

  async 'a renewal finds that a lease or a lock has ended'() {
    const db = client()
    const [lease, lock] = [await db.lease(4_000), await db.lock('t', 'lock/deleted', { ttl: 4_000 })]
    const aborted = Promise.all([once(lease.signal, 'abort'), once(lock.signal, 'abort')])
    await Promise.all([dev.ebla('lease', 'revoke', lease.id), db.delete('t', 'lock/deleted'), aborted])
    deepEqual([lease.signal.reason.reason, lock.signal.reason.reason], ['LEASE_NOT_FOUND', 'LOCK_LOST'])
    await rejects(lock.unlock(), { reason: 'LOCK_LOST' })
  },

  async 'renewals pass a silent server, and the signal aborts before the expiry'(context) {
    const ttl = 2_000
    let [renewals, renewedAt] = [0, 0]
    const silent = await granting(async verb => verb === 'leases')
    const second = await granting(async () => ++renewals === 1 && !!(renewedAt = performance.now()))
    const { signal } = await client([silent.url, second.url]).lease(ttl)
    await once(signal, 'abort')
    const silenceMs = performance.now() - renewedAt
    deepEqual([signal.reason.reason, renewals > 1], ['LEASE_NOT_FOUND', true])
    ok(silenceMs > ttl / 2 && silenceMs < ttl, `${silenceMs} ms`)

    // No timer fires in a blocked event loop.
    const lock = await client([(await granting()).url]).lock('t', 'k', { ttl: LONG })
    const later = performance.now() + LONG
    context.mock.method(performance, 'now', () => later)
    equal(lock.signal.reason.reason, 'LOCK_LOST')
  },

  async 'a lock that took long is renewed before it is returned'() {
    const { url, verbs } = await granting(verb => pause(verb === 'lock' && verbs.length === 1 ? 600 : 0, true))
    await using lock = await client([url]).lock('t', 'k', { ttl: 2_000 })
    deepEqual([verbs.length, lock.fence, lock.signal.aborted], [2, 7n, false])
  },

  async 'a lock has one holder, whose fence guards transactions'() {
    const [db, key] = [client(), Uint8Array.of(0xff, 0x5c)]
    const write = (lock, value) =>
      db.transaction(async tx => {
        await tx.get('t', 'fenced')
        tx.checkLock(lock)
        tx.set('t', 'fenced', value)
      })
    const first = await db.lock('t', key, { ttl: LONG })
    await write(first, 'first')
    for (const wait of [0, 50]) await rejects(db.lock('t', key, { wait }), { reason: 'LOCKED', definite: true })
    await rejects(db.lock('t', key, { ttl: LONG, signal: AbortSignal.timeout(200) }), { reason: 'INTERRUPTED' })
    const waiting = db.lock('t', key, { ttl: LONG })
    await pause(100)
    await first.unlock()
    await using second = await waiting
    ok(second.fence > first.fence && first.signal.aborted)
    await rejects(write(first, 'late'), { reason: 'LOCK_LOST', definite: true })
    await rejects(db.transaction(tx => tx.checkLock(first)), { reason: 'LOCK_LOST' })
    equal((await db.get('t', 'fenced'))?.value, 'first')
  },

  async 'a lock and its release are retried after a lost response'() {
    const link = await proxy()
    const db = client([link.url])
    link.lose = /"fence"/
    await rejects(db.lock('t', 'lock/lost', { ttl: LONG, wait: 0 }), { reason: 'LOCKED', definite: false })
    const waiting = db.lock('t', 'lock/lost', { ttl: LONG })
    await db.delete('t', 'lock/lost')
    const lock = await waiting
    link.lose = /"fence"/
    await lock.unlock()
    deepEqual([link.lose, await db.get('t', 'lock/lost')], [undefined, null])
  },
}
