// Watches and consumers across broken connections and renewed tokens.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { client, dev, jwt, mock, pluck, proxy, take } from './fixture.mjs'

export default {
  async 'a watch resumes at another server, and from a token'() {
    const [link, db] = [await proxy(), client()]
    await db.set('t', 'w/1', 'old')
    const watch = await client([link.url, dev.url]).watch('t', { prefix: 'w/', snapshot: true })
    link.cut()
    await db.batch('t', [1, 2].map(delta => ({ type: 'add', key: 'w/2', delta })))
    await db.delete('t', 'w/1')
    const events = await take(watch, 3)
    deepEqual(events.map(event => (event.type === 'set' ? event.value : event.type)).sort(), [3n, 'delete', 'old'])
    await db.set('t', 'w/3', '')
    for await (const event of db.watch('t', { prefix: 'w/', since: events[2].token })) if (event.type === 'set' && event.key === 'w/3') break
  },

  async 'a watch drops repeats, except after a break'() {
    const set = key => ({ type: 'set', key, value: '', ts: '5' })
    const url = await mock((request, response) => {
      const again = [set('a'), set('b'), { type: 'break', from: 'a', to: 'b' }, set('b'), set('a')]
      const events = request.url?.includes('since=w1') ? again : [set('a'), { type: 'resolved', ts: '4' }]
      response.end(`${events.map(event => `id: w1\ndata: ${JSON.stringify(event)}\n\n`).join('')}id: w2\ndata: {"ty`)
    })
    deepEqual(await pluck('key', await client([url]).watch('t'), 4), ['a', 'b', undefined, 'a'])
  },

  async 'watches of logs and buckets'() {
    const db = client()
    const [log, bucket] = [await db.watch('log', { key: 'seen' }), await db.watch('media', { key: 'seen' })]
    const { ts } = await db.append('log', 'seen', '')
    deepEqual(await pluck('ts', log, 1), [ts])
    await db.putFile('media', 'seen', '')
    await db.deleteFile('media', 'seen')
    deepEqual(await pluck('type', bucket, 2), ['file', 'delete'])
  },

  async 'close ends a waiting stream, and a signal or a refusal fails it'() {
    const [db, stop] = [client(), new AbortController()]
    const aborted = take(await db.watch('t', { key: 'idle', signal: stop.signal }))
    stop.abort()
    await rejects(aborted, { reason: 'INTERRUPTED' })
    await rejects(db.consume('missing', 'idle', 'g').then(take), { reason: 'TABLE_NOT_FOUND' })
    const streams = [await db.watch('t', { key: 'idle' }), await db.subscribe('idle'), await db.consume('log', 'idle', 'g')]
    const waiting = streams.map(stream => pluck('type', stream))
    db.close()
    deepEqual(await Promise.all(waiting), [[], [], []])
  },

  async 'a watch outlives its token and an outage of the provider'() {
    let calls = 0
    let failsOnce = false
    function token() {
      if (!calls++) return jwt('e', 2)
      if (!failsOnce) return jwt('e')
      failsOnce = false
      throw new Error('offline')
    }
    const [watch, db] = [await client([dev.url], { token }).watch('t', { key: 'e/n' }), client()]
    failsOnce = calls === 1
    do deepEqual([await db.add('t', 'e/n', await pause(50, 1))], await pluck('value', watch, 1))
    while (failsOnce)
    ok(calls > 1)
  },

  async 'a consumer counts each message once, across a rejection, a failover and a renewal'() {
    const link = await proxy()
    let tokens = 0
    const db = client([link.url, dev.url], { token: () => jwt('c', 3600, tokens++ ? 3600 : 2) })
    for (const value of 'abcd') await db.append('log', 'jobs', value, { key: 'k' })
    const done = []
    let rejected = false
    for await (const message of db.consume('log', 'jobs', 'g')) {
      while (tokens < 2) await pause(10)
      if (message.value === 'c') link.cut()
      if (message.value === 'b' && !rejected) rejected = await message.reject()
      else if (await message.ack([{ type: 'add', key: 'count', delta: 1 }])) done.push(message.value)
      if (done.includes('d')) break
    }
    deepEqual(done, [...'abcd'])
    equal(await dev.ebla('log', 'get', 'log', 'count', '--topic', 'jobs', '--key', 'k'), '4')
  },
}
