// Runs in the browser, without a server: what the golden scripts cannot express.

import { open, remove } from '../../../layers/replica/js/replica.js'
import { equal, eventually, has, reaches, reasonOf } from './expect.mjs'
import { FakeSocket } from './fake.mjs'

const MIB = 2 ** 20
const times = (length, make) => Array.from({ length }, (_, index) => make(index))
const opened = new Set()

async function create(options = {}) {
  const replica = await open({ table: crypto.randomUUID(), prefix: '', ...options })
  opened.add(replica)
  return replica
}

function update(fields) {
  const end = { more: false, cursor: 'c', ts: '1', receipt: { number: 0, name: '', refused: [] }, resynced: false, went_back: false }
  return { type: 'update', since: 'c', rows: [], deleted: [], ...end, ...fields }
}

/** Answers the next connection with a first update. */
async function serve(replica, fields = {}) {
  const socket = await FakeSocket.accept()
  const [hello] = await socket.take(replica, 1)
  socket.receive({ type: 'welcome', id: 'a'.repeat(32) })
  socket.receive(update({ since: hello.cursor, ...fields }))
  return socket
}

const sizes = messages => messages.flatMap(message => message.writes?.length ?? [])

const cases = {
  async 'bad input'() {
    const replica = await create({ name: 'taken' })
    const set = fields => [{ type: 'set', key: 'k', value: 'v', ...fields }]
    const batches = [
      ...[{ key: '\ud800' }, { value: 'a\udc00' }, { value: 1n }, { value: {} }, { value: null }, { base: 1 }, { type: 'put' }].map(set),
      ...[0.5, '1', 2 ** 53, undefined].map(delta => [{ type: 'add', key: 'k', delta }]),
      set({ value: 'x'.repeat(4 * MIB) }),
      set({ base: 'x'.repeat(28 * MIB) }),
      times(1001, () => set({})[0]),
      times(1, () => null),
    ]
    for (const ops of batches) equal(await reasonOf(replica.write(ops)), 'BAD_REQUEST')
    equal(await reasonOf(replica.add('k', 2n ** 63n)), 'COUNTER_OVERFLOW')
    equal(await reasonOf(replica.resolve(1, 'mine')), 'RECORD_NOT_FOUND')
    equal(await replica.set('k'.repeat(4096), 'x'.repeat(4 * MIB - 4096)), 1)
    equal(await reasonOf(create({ name: 'taken' })), 'BAD_REQUEST')
  },

  async 'unknown options are refused'() {
    /** @type {any} */
    const replica = await create({ name: 'options' })
    const misspelt = { table: 't', prefix: '', name: 'options', readonly: true }
    const calls = [
      ...[{ readonly: true }, { live: 'false' }, { formerTables: 'old' }, { token: {} }].map(create),
      ...[{ reverse: true }, { limit: -1 }, 'prefix'].map(replica.scan),
      ...[{ ttl: 1 }, { key: 'other' }, { overwrite: 'no' }, true].flatMap(options => [replica.set('k', 'v', options), replica.delete('k', options)]),
      remove(misspelt),
      replica.add('n', 1, { base: 0n }),
      replica.get('k', { at: 1 }),
      replica.sync({ timeout: 1 }),
      replica.write([{ type: 'add', key: 'n', delta: 1, overwrite: true }]),
      replica.write([{ type: 'delete', key: 'k' }], { overwrite: true }),
    ]
    equal(await Promise.all(calls.map(reasonOf)), calls.map(() => 'BAD_REQUEST'))
    equal(await Promise.all(['k', 'n'].map(replica.get)), [null, null])
    has(await replica.status(), { pending: 0 })
  },

  async 'conflicts merge only while they can be kept'() {
    const replica = await create()
    for (const value of '012') await replica.write(times(401, row => ({ type: 'set', key: row ? `${value}/${row}` : 'index', value })))
    await serve(replica, { receipt: null })
    await reaches(replica, { pending: 0 })
    const conflicts = await replica.conflicts()
    equal(conflicts.map(({ conflict, rows }) => [conflict, rows.length]), [[2, 801], [3, 401]])
    for (const conflict of conflicts) await replica.resolve(conflict, 'mine')
    equal(await replica.get('index'), '2')
  },

  async 'a late renewal changes no state'() {
    const [tokens, states] = [['old', 'old', null, 'old', 'new'], new Set()]
    const replica = await create({ token: async () => tokens.shift() ?? Promise.reject(new Error('no provider')) })
    const socket = await serve(replica)
    await socket.take(replica, 1)
    replica.changes(({ status }) => states.add(status.state))
    socket.receive({ type: 'error', reason: 'UNAUTHENTICATED', message: 'expired' })
    await (await serve(replica)).take(replica, 1)
    equal([tokens, [...states]], [[], ['synced']])
  },

  async 'a full outbox'() {
    const replica = await create({ name: 'full' })
    await replica.add('n', 1)
    const request = indexedDB.open('full')
    await new Promise(resolve => request.addEventListener('success', resolve))
    const meta = request.result.transaction('meta', 'readwrite').objectStore('meta')
    const state = meta.get(0)
    await new Promise(resolve => state.addEventListener('success', resolve))
    meta.put({ ...state.result, tail: 1024 * MIB }, 0)
    equal(await reasonOf(replica.add('n', 1)), 'LIMIT_REACHED')
    equal(await replica.get('n'), 1n)
  },

  async 'pages that split and empty agree with a map'() {
    const replica = await create()
    const socket = await serve(replica)
    await socket.take(replica, 1)
    const model = new Map()
    let seed = 1
    const random = below => {
      seed = (seed * 48271) % 0x7fffffff
      return seed % below
    }
    for (let round = 0; round < 16; round++) {
      const gone = `${random(10)}`
      const deleted = [...model.keys()].filter(key => key.startsWith(gone))
      const keys = [...new Set(times(60, () => `${random(1000)}`))].filter(key => !key.startsWith(gone))
      const rows = keys.map(key => [key, 'x'.repeat(random(50) ? random(2000) : 30_000), 1])
      for (const key of deleted) model.delete(key)
      for (const [key, value] of rows) model.set(key, value)
      socket.receive(update({ rows, deleted }))
      await socket.take(replica, 1)
      const all = [...model.keys()].sort().map(key => ({ key, value: model.get(key) }))
      const [prefix, from, to, limit] = [round % 2 ? '' : '5', `${random(600)}`, `${500 + random(500)}`, random(99)]
      const some = all.filter(({ key }) => key.startsWith(prefix) && key >= from && key < to).slice(0, limit)
      equal(await replica.scan(), all)
      equal(await replica.scan({ prefix, from, to, limit }), some)
      equal(await replica.get(from), model.get(from) ?? null)
    }
  },

  async 'pushes keep to the limit of writes'() {
    const replica = await create({ live: false })
    await Promise.all(times(1010, () => replica.add('n', 1)))
    reasonOf(replica.sync())
    const socket = await serve(replica)
    const sent = await socket.take(replica, 3)
    equal(sizes(sent), [500, 500])
    socket.receive(update({ receipt: { number: 3, name: sent[1].writes[2].name, refused: [] } }))
    equal(sizes(await socket.take(replica, 2)), [3])
  },

  async 'pushes keep to the limit of bytes'() {
    const replica = await create()
    for (let key = 0; key < 13; key++) await replica.set(`${key}`, 'x'.repeat(0.75 * MIB))
    equal(sizes(await (await serve(replica)).take(replica, 7)), [2, 2, 2, 2, 2, 2])
  },

  async 'a range too long to list is deleted'() {
    const replica = await create()
    const socket = await serve(replica, { rows: [...times(300, key => [`${key}`.padEnd(4000), '', 1]), ['z', '', 1]] })
    socket.receive({ type: 'digests', from: '', ranges: [['a', 0], [null, 0]] })
    socket.receive(update({}))
    equal((await socket.take(replica, 3))[1].ranges, [[0, []], [1, [['z', 1]]]])
    equal(await replica.scan(), [{ key: 'z', value: '' }])
  },

  async 'sync tries each url, and reports'() {
    const replica = await create({ table: 'urls', url: ['https://a.test/', 'http://b.test'], live: false })
    const failed = reasonOf(replica.sync())
    for (const server of ['wss://a.test', 'ws://b.test']) {
      const socket = await FakeSocket.accept()
      equal(socket.url, `${server}/v1/tables/urls/replica`)
      socket.onclose()
    }
    equal(await failed, 'UNAVAILABLE')
    has(await replica.status(), { state: 'offline' })
    const report = replica.sync()
    const socket = await serve(replica, { rows: [['a', '', 1]], resynced: true, went_back: true })
    equal(await report, { pushed: 0, pulled: 1, pending: 0, conflicts: 0, resynced: true, wentBack: true, ts: '1' })
    has(await (await create({ table: 'urls', live: false })).status(), { state: 'synced', wentBack: '1' })
    equal(socket.state, 'closed')
  },

  async 'a token is asked for again'() {
    const tokens = [null, 'old', 'new']
    const replica = await create({ token: async () => tokens.shift() ?? Promise.reject(new Error('no provider')) })
    for (const token of ['old', 'new']) {
      const socket = await FakeSocket.accept()
      has((await socket.take(replica, 1))[0], { token })
      socket.receive({ type: 'error', reason: 'UNAUTHENTICATED', message: 'expired' })
    }
  },

  async 'a silent connection is replaced'() {
    const replica = await create()
    const { setTimeout } = globalThis
    Object.assign(globalThis, { setTimeout: (call, ms) => setTimeout(call, ms === 75_000 ? 20 : ms) })
    await serve(replica)
    Object.assign(globalThis, { setTimeout })
    await FakeSocket.accept()
    equal((await replica.status()).error?.reason, 'TIMED_OUT')
  },

  async 'listeners hear other replicas until they stop'() {
    const [one, other] = [await create({ table: 'heard' }), await create({ table: 'heard' })]
    const heard = new Set()
    const stop = one.changes(({ keys, status }) => heard.add(`${keys} ${status.pending}`))
    await other.set('é', '')
    await eventually(() => equal([...heard], ['é 1']))
    stop()
    await one.set('b', '')
    equal(heard.size, 1)
  },

  async 'close completes writes, and ends a sync'() {
    const replica = await create({ live: false })
    const sync = reasonOf(replica.sync())
    await FakeSocket.accept()
    const write = replica.set('a', '')
    await replica.close()
    equal([await write, await sync, await reasonOf(replica.get('a'))], [1, 'BAD_REQUEST', 'BAD_REQUEST'])
  },

  async 'a removal closes the replica everywhere, and leaves no database'() {
    const options = { table: 'removed', prefix: 'zoë/' }
    const byName = () => new Promise(resolve => indexedDB.deleteDatabase('ebla:removed:zoë/').addEventListener('success', resolve))
    for (const signOut of [() => remove(options), byName]) {
      const [replica, states] = [await create(options), new Set()]
      const socket = await serve(replica, { rows: [['zoë/diary', 'private', 1]] })
      await socket.take(replica, 1)
      replica.changes(({ status }) => states.add(status.state))
      await signOut()
      equal([socket.state, await reasonOf(replica.scan()), [...states]], ['closed', 'BAD_REQUEST', ['failed']])
      equal((await indexedDB.databases()).filter(({ name }) => name?.includes('removed')), [])
    }
  },

  async 'a database with the name of release 0.3.0 is opened and removed'() {
    const options = { table: 'named', prefix: 'zoë/', live: false }
    await (await create({ ...options, name: 'ebla:named:zo\xc3\xab/' })).set('zoë/a', 'mine')
    equal(await (await create(options)).get('zoë/a'), 'mine')
    await remove(options)
    equal(await (await create(options)).scan(), [])
  },

  async 'a replica moves to a migrated table'() {
    const old = await create({ table: 'before' })
    await old.write(['converted', 'missing'].map(key => ({ type: 'set', key, value: '1' })))
    const socket = await serve(old)
    const [{ name }] = (await socket.take(old, 2))[1].writes
    socket.receive(update({ rows: [['converted', '1', 1], ['missing', '1', 2]], receipt: { number: 1, name, refused: [] } }))
    await old.set('pending', '2')
    socket.receive({ type: 'error', reason: 'READ_ONLY', message: 'migrated' })
    await reaches(old, { state: 'failed', pending: 1 })
    const early = await create({ table: 'after' })
    await (await serve(early)).take(early, 1)
    const moved = await create({ table: 'after', formerTables: ['before'] })
    await serve(moved, { since: '', rows: [['converted', '1.0', 3]], deleted: ['missing'], receipt: null, resynced: true })
    await reaches(moved, { conflicts: 2 })
    equal((await moved.conflicts()).map(({ reason, rows }) => [reason, ...rows.map(row => row.key)]), [['lost', 'missing'], ['unknown', 'pending']])
    equal(await reasonOf(old.set('late', '')), 'BAD_REQUEST')
    has(await (await create({ table: 'after' })).status(), { conflicts: 2 })
    await remove({ table: 'after', prefix: '' })
    equal((await indexedDB.databases()).filter(({ name }) => /before|after/.test(`${name}`)), [])
  },

  async 'a conflict object replaces only the value that it shows'() {
    const replica = await create()
    await replica.set('a', 'mine')
    const socket = await serve(replica)
    const receipt = { number: 1, name: (await socket.take(replica, 2))[1].writes[0].name, refused: [{ number: 1, reason: 'changed' }] }
    async function listWith(value) {
      socket.receive(update({ rows: [['a', value, 1]], receipt }))
      await socket.take(replica, 1)
      return replica.conflicts()
    }
    const [shown] = await listWith('shown')
    await listWith('later')
    await replica.resolve(shown, 'mine')
    has((await socket.take(replica, 1))[0].writes[0].ops[0], { base: 'shown' })
  },

  async 'a sync outlives its token, and waits for an announced message'() {
    let count = 0
    const replica = await create({ live: false, token: () => `token ${++count}` })
    const report = replica.sync()
    const socket = await serve(replica, { rows: [['a', '', 1]], more: true, resume: 'r' })
    await socket.take(replica, 1)
    const { setTimeout } = globalThis
    Object.assign(globalThis, { setTimeout: (call, ms) => setTimeout(call, ms === 75_000 ? 20 : ms) })
    socket.receive({ type: 'transfer', bytes: 4 * MIB })
    await new Promise(resolve => setTimeout(resolve, 100))
    Object.assign(globalThis, { setTimeout })
    equal(socket.state, 'open')
    socket.receive({ type: 'renew' })
    equal(await socket.take(replica, 1), [{ type: 'token', token: 'token 2' }])
    socket.receive({ type: 'error', reason: 'UNAUTHENTICATED', message: 'expired' })
    await serve(replica, { rows: [['b', '', 1]] })
    has(await report, { pulled: 2 })
  },
}

export const names = () => Object.keys(cases)

export async function run(name) {
  await cases[name]().finally(() => Promise.all([...opened].map(replica => replica.close())))
}
