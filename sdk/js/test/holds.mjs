// Named watches, old values, snapshots, usage and quotas.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict'
import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { client, mock, pluck, take } from './fixture.mjs'

const BINARY = Uint8Array.of(0xff, 0x5c)

export default {
  async 'a named watch continues at its saved position'() {
    const [db, options] = [client(), { prefix: 'named/', name: '..', snapshot: true }]
    const { ts } = await db.set('t', 'named/1', '')
    for await (const event of db.watch('t', { ...options, resolved: true })) {
      const [saved] = await db.listWatches({ table: 't' })
      if (event.type === 'set') deepEqual([saved.name, saved.from, saved.to, saved.ts], ['..', 'named/', 'named0', null])
      if (saved.ts && saved.ts >= ts) break
    }
    await db.set('t', 'named/2', '')
    const watch = await db.watch('t', options)
    deepEqual(await pluck('key', watch, 1), ['named/2'])
    deepEqual([await db.dropWatch('t', '..'), await db.dropWatch('t', '..'), await db.listWatches()], [true, false, []])
    await rejects(take(watch), { reason: 'HOLD_NOT_FOUND' })
  },

  async 'a position is saved only after the next event is asked for, and not too often'(context) {
    const requests = []
    const saved = []
    const [set, resolved] = [ts => ({ type: 'set', key: 'k', value: '', ts }), ts => ({ type: 'resolved', ts })]
    const url = await mock(async (request, response) => {
      if (request.method === 'POST') return saved.push(JSON.parse(await text(request)).ts) && response.end('{}')
      const isFirst = requests.push(request.url?.split('?')[1]) === 1
      const events = isFirst ? [set('1'), resolved('2')] : [set('3'), resolved('4'), ...['5', '6', '7', '8'].map(resolved)]
      response.end(events.map(event => `id: w1\ndata: ${JSON.stringify(event)}\n\n`).join(''))
    })
    let now = performance.now()
    context.mock.method(performance, 'now', () => now)
    const watch = await client([url]).watch('t', { name: 'n', oldValues: true, resolved: true })
    async function savedAfter(ms, count) {
      now += ms
      await take(watch, count)
      return saved.splice(0)
    }
    deepEqual(await savedAfter(0, 2), [])
    deepEqual(await savedAfter(0, 3), ['2'])
    deepEqual(await savedAfter(1_001, 1), ['5'])
    deepEqual(await savedAfter(29_000, 1), [])
    deepEqual(await savedAfter(1_001, 1), ['7'])
    deepEqual(requests, ['old_values=true&name=n', 'old_values=true&since=w1'])
  },

  async 'events have old values'() {
    const db = client()
    const watch = await db.watch('t', { key: 'old', oldValues: true })
    for (const value of [BINARY, '', 'a\\b']) await db.set('t', 'old', value)
    await db.delete('t', 'old')
    deepEqual(await pluck('oldValue', watch, 4), [undefined, BINARY, '', 'a\\b'])
  },

  async 'the parts of a snapshot have its rows'() {
    const db = client()
    const keys = Array.from({ length: 100 }, (_, at) => `snap/${100 + at}`)
    await db.batch('t', keys.map(key => ({ type: 'set', key, value: 'x'.repeat(1_000) })))
    const { name, ts, parts, heldUntilMs } = await db.snapshot('t', { prefix: 'snap/', ttl: 600_000, parts: 4 })
    await db.delete('t', keys[0])
    deepEqual((await Promise.all(parts.map(part => pluck('key', db.range('t', part))))).flat(), keys)
    ok(Math.abs(Number(heldUntilMs) - Date.now() - 600_000) < 100_000)
    const whole = await db.snapshot('t')
    equal((await take(db.range('t', { ...whole.parts[0], prefix: 'snap/' }))).length, 99)
    equal(await db.dropSnapshot('t', whole.name), true)
    deepEqual((await db.listSnapshots({ table: 't' })).map(each => [each.name, each.ts]), [[name, ts]])
    deepEqual([await db.dropSnapshot('t', name), await db.dropSnapshot('t', name), await db.listSnapshots()], [true, false, []])
  },

  async 'a prefix has its usage and its quota'() {
    const [db, prefix] = [client(), Uint8Array.of(...Buffer.from('use:'), ...BINARY, 0x3a)]
    await db.batch('t', ['use:a:1', 'use:a:2', prefix].map(key => ({ type: 'set', key, value: 'abc' })))
    await db.setQuota('t', prefix, 5)
    const limited = { prefix, rows: 1, bytes: 10, quotaBytes: 5 }
    deepEqual(await db.usage('t', { prefix: 'use:', separator: ':', exact: true }), [{ prefix: 'use:a:', rows: 2, bytes: 20, quotaBytes: null }, limited])
    deepEqual(await db.listQuotas('t'), [limited])
    const fill = async () => {
      for (;;) await db.set('t', prefix, await pause(50, 'abc'))
    }
    await rejects(fill, { reason: 'QUOTA_EXCEEDED', definite: true })
    await db.removeQuota('t', prefix)
    await db.removeQuota('t', prefix)
    deepEqual(await db.listQuotas('t'), [])
  },
}
