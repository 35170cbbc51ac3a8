// Rooms: prefixes, groups, presence and requests, across broken connections and renewed tokens.

import { deepEqual, equal, notEqual, ok, rejects } from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { client, dev, jwt, pluck, proxy, take } from './fixture.mjs'

const user = (sub, url = dev.url) => client([url], { token: jwt(sub) })

/** Its token is renewed twice a second, so its subscriptions are always in a handover. */
const renewing = (sub, url = dev.url) => client([url], { token: () => jwt(sub, 3600, 1) })

/** Publishes until a subscription behind `link` has moved to a new socket three times. Returns the `seq` of each message. */
async function publishAcrossRenewals(link, db, room) {
  const sent = []
  for (const end = link.connections + 4; link.connections < end; ) sent.push((await db.publish(room, await pause(2, ''))).seq)
  return sent
}

/** The items before the message `end`. @type {<T extends object>(items: AsyncIterator<T>) => Promise<T[]>} */
const untilEnd = async items => {
  const taken = []
  for (;;) {
    const [item] = await take(items, 1)
    if ('message' in item && item.message === 'end') return taken
    taken.push(item)
  }
}

const ascending = (a, b) => Number(a - b)

export default {
  async 'a subscriber gets messages of any size in order, with their sender'() {
    const db = user('a')
    const room = await db.subscribe(['t/a/\\', 't/a/b'])
    const messages = ['', Uint8Array.of(255, 92), 'é'.repeat(100), 'x'.repeat(200_000)]
    const sent = await Promise.all(messages.map(message => db.publish('t/a/\\', message)))
    deepEqual(await take(room, 4), messages.map((message, at) => ({ room: 't/a/\\', message, seq: sent[at].seq, from: 'a' })))
  },

  async 'a running subscription joins and leaves, and outlives a refusal'() {
    const db = user('j')
    const rooms = await db.subscribe([])
    await rooms.join(['t/j/a', { prefix: 't/j/p/' }])
    for (const room of ['t/other/\\', { prefix: 't/' }]) await rejects(rooms.join([room, 't/j/b']), { reason: 'PERMISSION_DENIED' })
    await rejects(rooms.join({ prefix: 't/j/p' }), { reason: 'BAD_REQUEST' })
    await rejects(rooms.join('t/j/a', { presence: true }), { reason: 'BAD_REQUEST' })
    for (const room of ['t/j/a', 't/j/p/1', 't/j/b']) {
      await db.publish(room, '')
      deepEqual(await pluck('room', rooms, 1), [room])
    }
    await Promise.all([rooms.join('t/j/c'), rooms.leave(['t/j/a', 't/j/c', { prefix: 't/j/p/' }, 'never'])])
    for (const room of ['t/j/a', 't/j/c', 't/j/p/1']) await db.publish(room, '')
    await db.publish('t/j/b', 'end')
    deepEqual(await untilEnd(rooms), [])
    rooms.close()
    await rejects(rooms.join('t/j/a'), { reason: 'INTERRUPTED' })
  },

  async 'after a break, the next message of each room reports the gap'() {
    const [link, db] = [await proxy(), client()]
    const rooms = await client([link.url, dev.url]).subscribe(['gap', { prefix: 'gap/' }])
    link.cut()
    await rooms.join('new')
    const seen = []
    for (const room of ['gap', 'gap/1', 'new', 'gap/2', 'gap', 'gap/1']) {
      await db.publish(room, '')
      seen.push(...(await pluck('missed', rooms, 1)))
    }
    deepEqual(seen, [true, true, undefined, true, undefined, undefined])
  },

  async 'a stream of events reports a gap at once, and rejoins with its current state'() {
    const link = await proxy()
    const db = client([link.url, dev.url])
    const events = await db.subscribe(['quiet', 'left'], { state: 'old', events: true })
    await Promise.all([events.join('quiet', { state: 'new' }), events.join({ prefix: 'quiet/' }, { group: 'g' }), events.leave('left')])
    link.cut()
    deepEqual(await take(events, 2), [{ type: 'missed', room: 'quiet' }, { type: 'missed', prefix: 'quiet/' }])
    deepEqual(new Set((await db.members('quiet')).members.map(({ state }) => state)), new Set(['new']))
  },

  async 'members join, change their state and leave'() {
    const db = client()
    const events = await db.subscribe('t/p/room', { presence: true, events: true })
    const other = await user('p').subscribe('t/p/room', { state: 'here' })
    const { members, partial } = await db.members('t/p/room')
    const member = members.find(({ from }) => from === 'p')
    deepEqual([members.length, partial, member?.state], [2, false, 'here'])
    const state = Uint8Array.of(255, 92)
    await other.join('t/p/room', { state })
    await other.leave('t/p/room')
    const event = (type, state) => ({ type, room: 't/p/room', member: { ...member, state } })
    deepEqual(await take(events, 3), [event('joined', 'here'), event('joined', state), event('left', state)])
  },

  async 'a list of members has all pages'() {
    const db = client()
    for (let batch = 0; batch < 11; batch++) await Promise.all(Array.from({ length: 91 }, () => db.subscribe('crowd')))
    // A port reports its number of sockets in the background.
    while ((await db.who('crowd')).subscribers < 1_001) await pause(10)
    equal(new Set((await db.members('crowd')).members.map(({ id }) => id)).size, 1_001)
  },

  async 'each request gets its own reply from one worker'() {
    const [db, worker] = [client(), user('w')]
    await rejects(db.request('t/w/jobs', ''), { reason: 'NO_SUBSCRIBERS', definite: true })
    const workers = [await worker.subscribe('t/w/jobs', { group: 'g' }), await worker.subscribe('t/w/jobs', { group: 'g' })]
    const replies = Promise.all(['a', 'b'].map(job => db.request('t/w/jobs', job)))
    const jobs = (await Promise.all(workers.map(jobs => take(jobs, 1)))).flat()
    for (const { message, replyTo = '' } of jobs.sort((a, b) => ascending(b.seq, a.seq))) await worker.publish(replyTo, `${message}!`)
    deepEqual(await replies, [{ message: 'a!', from: 'w' }, { message: 'b!', from: 'w' }])
  },

  async 'a request is not repeated after a lost reply or a timeout'() {
    const [link, db] = [await proxy(), client()]
    const [jobs, asker] = [await db.subscribe('once'), client([link.url, dev.url])]
    link.lose = /"reply"/
    const lost = rejects(asker.request('once', 'lost'), { reason: 'UNAVAILABLE', definite: false })
    await db.publish((await pluck('replyTo', jobs, 1))[0], '')
    await lost
    await rejects(asker.request('once', 'client', { timeout: 500 }), { reason: 'TIMED_OUT', definite: false })
    await rejects(asker.request('once', 'port'), { reason: 'TIMED_OUT', definite: false })
    await db.publish('once', 'end')
    deepEqual((await untilEnd(jobs)).map(({ message }) => message), ['client', 'port'])
  },

  async 'an open request outlives a renewal, and delays no publish'() {
    const link = await proxy()
    const [db, asker] = [client(), renewing('o', link.url)]
    const jobs = await db.subscribe('t/o/jobs')
    const reply = asker.request('t/o/jobs', '')
    const [replyTo] = await pluck('replyTo', jobs, 1)
    while (link.connections < 3) await asker.publish('t/o/other', await pause(50, ''))
    await db.publish(replyTo, 'late')
    equal((await reply).message, 'late')
  },

  async 'a renewal neither drops nor doubles a message'() {
    const [link, db] = [await proxy(), renewing('r')]
    const room = await renewing('r', link.url).subscribe('t/r/chat')
    const sent = await publishAcrossRenewals(link, db, 't/r/chat')
    await db.publish('t/r/chat', 'end')
    deepEqual(await untilEnd(room), sent.map(seq => ({ room: 't/r/chat', message: '', seq, from: 'r' })))
  },

  async 'a renewal keeps one copy for each room, prefix and group'() {
    const [link, db] = [await proxy(), client()]
    const rooms = await renewing('g', link.url).subscribe(['t/g/jobs', { prefix: 't/g/' }])
    for (const group of ['one', 'two']) await rooms.join('t/g/jobs', { group })
    const sent = await publishAcrossRenewals(link, db, 't/g/jobs')
    // A join waits for the handover in progress, so it follows the messages that were held.
    await rooms.join('t/g/end')
    await db.publish('t/g/jobs', 'end')
    const messages = await untilEnd(rooms)
    deepEqual(messages.map(({ seq }) => seq).sort(ascending), sent.flatMap(seq => [seq, seq, seq, seq]))
    ok(messages.every(({ missed }) => !missed))
  },

  async 'a renewal repeats no presence event, and replaces the member'() {
    const [link, db] = [await proxy(), client()]
    const events = await renewing('m', link.url).subscribe('t/m/room', { state: 'mine', presence: true, events: true })
    const other = await db.subscribe('t/m/room', { state: '0' })
    const states = ['0']
    for (const end = link.connections + 4; link.connections < end; await pause(20)) {
      states.push(String(states.length))
      await other.join('t/m/room', { state: states.at(-1) })
    }
    await db.publish('t/m/room', 'end')
    const seen = (await untilEnd(events)).map(event => ('member' in event ? { type: event.type, ...event.member } : ok(false, event.type)))
    deepEqual(seen.filter(event => event?.from !== 'm').map(event => event?.state), states)
    const [joined, left] = ['joined', 'left'].map(type => seen.filter(event => event?.from === 'm' && event.type === type).map(event => event?.id))
    notEqual(left.length, 0)
    deepEqual(left.slice(1), joined.slice(0, left.length - 1))
  },
}
