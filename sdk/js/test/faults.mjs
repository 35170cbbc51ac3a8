// Retries and failover: lost responses, dead and silent servers, wrong clocks and refused tokens.

import { deepEqual, equal, notEqual, rejects } from 'node:assert/strict'
import { mock as stub } from 'node:test'
import { cleanups, client, dev, jwt, mock, pluck, proxy } from './fixture.mjs'

/** A server that gives these responses in turn, and records the idempotency keys. */
async function scripted(...responses) {
  const keys = []
  const url = await mock(({ headers }, response) => {
    const body = responses[Math.min(keys.push(headers['idempotency-key']), responses.length) - 1]
    response.writeHead(body.reason ? 409 : 200).end(JSON.stringify(body))
  })
  return { db: client([url]), keys }
}

export default {
  async 'a write whose response is lost takes effect once'() {
    const link = await proxy()
    const db = client([link.url])
    for (const write of [
      () => db.add('t', 'once', 1),
      () => db.batch('t', [{ type: 'add', key: 'once', delta: 1 }]),
      () =>
        db.transaction(async tx => {
          tx.set('towns', 'once', `${(await tx.get('t', 'once'))?.value}`)
          tx.add('t', 'once', 1)
        }),
      () => db.append('log', 'once', 'message'),
      () => db.putFile('media', 'once', '', { if: { absent: true } }),
    ]) {
      link.lose = /"ts"/
      await write()
      equal(link.lose, undefined)
    }
    equal((await db.get('t', 'once'))?.value, 3n)
    deepEqual(await pluck('value', db.readLog('log', 'once')), ['message'])
  },

  async 'a transaction runs again if the response with its conflict is lost'() {
    const link = await proxy()
    const db = client([link.url])
    await db.set('t', 'raced', 'a')
    link.lose = /CONDITION_FAILED/
    await db.transaction(async tx => {
      const row = await tx.get('t', 'raced')
      if (row?.value === 'a') await db.set('t', 'raced', 'b')
      tx.set('t', 'raced', `${row?.value}c`)
    })
    deepEqual([(await db.get('t', 'raced'))?.value, link.lose], ['bc', undefined])
  },

  async 'a SQL write that a browser resends runs once'() {
    const { connect } = await import(new URL('../dist/index.js', import.meta.url).href)
    const db = connect([dev.url], { token: dev.token })
    await db.sql('CREATE TABLE clicks (n integer)')
    const original = fetch
    const twice = stub.method(globalThis, 'fetch', async (url, init) => original(url, init).then(() => original(url, init)))
    cleanups.push(() => twice.mock.restore(), () => db.close())
    await rejects(db.sql('INSERT INTO clicks VALUES (1)'), { reason: 'CONDITION_FAILED', definite: false })
    deepEqual((await db.sql('SELECT count(*) FROM clicks')).values, [[1n]])
  },

  async 'SQL writes and publishes skip a dead server, and are never repeated'() {
    const [dead, link] = [await proxy(), await proxy()]
    dead.cut()
    const db = client([dead.url, link.url])
    await db.sql('CREATE TABLE visits (n integer)')
    link.lose = /"command"/
    await rejects(db.sql('INSERT INTO visits VALUES (1)'), { reason: 'UNAVAILABLE', definite: false })
    link.lose = /"command"/
    deepEqual((await db.sql('SELECT count(*) FROM visits')).values, [[1n]])
    link.lose = /"published"/
    await rejects(db.publish('r', ''), { reason: 'UNAVAILABLE', definite: false })
  },

  async 'the key changes after a revert, but not after an unknown outcome'() {
    const reverted = await scripted({ reason: 'REVERTED', outcome: 'reverted', definite: true }, { ts: '1' })
    await reverted.db.set('t', 'k', '')
    notEqual(reverted.keys[0], reverted.keys.at(-1))
    for (const reason of ['PERMISSION_DENIED', 'TOKEN_TOO_OLD']) {
      const { db, keys } = await scripted({ reason: 'TIMED_OUT', definite: false }, { reason, definite: true })
      await rejects(db.set('t', 'k', ''), { reason, definite: false })
      equal(new Set(keys).size, 1)
    }
  },

  async 'a range continues at another server, at its timestamp'() {
    const link = await proxy()
    const db = client([link.url, dev.url])
    const keys = Array.from({ length: 400 }, (_, at) => `page/${1000 + at}`)
    await db.batch('t', keys.map(key => ({ type: 'set', key, value: '' })))
    deepEqual(await pluck('key', db.range('t', { prefix: 'page/', reverse: true, limit: 50 })), keys.slice(-50).reverse())
    const rows = db.range('t', { prefix: 'page/' })
    await rows.next()
    await db.batch('t', [{ type: 'delete_range', from: 'page/', to: 'page0' }])
    link.cut()
    deepEqual(await pluck('key', rows), keys.slice(1))
  },

  async 'a call ends at its timeout or signal, and leaves a silent server'() {
    const stop = new AbortController()
    const silent = await mock(() => stop.abort())
    const db = client([silent])
    await rejects(db.set('t', 'k', '', { signal: stop.signal }), { reason: 'INTERRUPTED', definite: false })
    await rejects(db.set('t', 'k', '', { signal: stop.signal }), { reason: 'INTERRUPTED', definite: true })
    await rejects(db.get('t', 'k', { timeout: 50 }), { reason: 'TIMED_OUT', definite: true })
    equal(await client([silent, dev.url]).get('t', 'none'), null)
  },

  async 'a device with a wrong clock can write'() {
    const { now } = Date
    cleanups.push(() => stub.reset())
    let skew = 0
    stub.method(Date, 'now', () => now() + skew)
    for (skew of [3_600_000, -3_600_000]) equal(await client().add('t', `skew${skew}`, 1), 1n)
  },

  async 'concurrent calls share the renewal of a refused token'() {
    let calls = 0
    const db = client([dev.url], { token: async () => jwt('u', calls++ ? 3600 : -60) })
    await Promise.all(Array.from({ length: 20 }, () => db.add('t', 'u/n', 1)))
    deepEqual([calls, (await db.get('t', 'u/n'))?.value], [2, 20n])
    await rejects(db.get('t', 'other/n'), { reason: 'PERMISSION_DENIED' })
    await rejects(db.subscribe('t/other/room'), { reason: 'PERMISSION_DENIED' })
    for (const token of [jwt('u', -60), () => Promise.reject(new Error('signed out'))]) {
      await rejects(client([dev.url], { token }).subscribe('t/u/room'), { reason: 'UNAUTHENTICATED' })
    }
  },
}
