// Each call on a healthy cluster.

import { deepEqual, equal, match, ok, rejects, throws } from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { connect, pack, unpack } from 'ebla'
import { client, dev, pluck, take } from './fixture.mjs'

const MAX = 2n ** 63n - 1n
const BINARY = Uint8Array.from({ length: 256 }, (_, at) => at)
const REFUSED = { name: 'EblaError', reason: 'BAD_REQUEST', definite: true }

export default {
  async 'keys and values keep their bytes'() {
    const db = client()
    const values = ['..', '-', 'a/../b:add', '%2F +&limit=1#', '\\x41', '\ufeff😀\0\n', '" 12345678901234567890', BINARY]
    for (const [at, key] of values.entries()) {
      const value = values[(at + 3) % values.length]
      for (const write of [() => db.set('t', key, value), () => db.batch('t', [{ type: 'set', key, value, if: { value } }])]) {
        const row = { key, value, ...(await write()) }
        deepEqual([await db.get('t', key), ...(await take(db.range('t', { prefix: key })))], [row, row])
      }
      await db.delete('t', key)
      equal(await db.get('t', key), null)
    }
  },

  async 'counters, conditions and past reads'() {
    const db = client()
    await db.batch('t', [{ type: 'add', key: 'max', delta: MAX - 2n }])
    equal(await db.add('t', 'max', 2), MAX)
    deepEqual(await pluck('value', db.range('t', { prefix: 'max' })), [MAX])
    await rejects(db.add('t', 'max', 1), { reason: 'COUNTER_OVERFLOW', definite: true })
    const { ts } = await db.set('t', 'seat', '', { if: { absent: true }, ttl: 3_600_000 })
    await db.set('t', 'seat', 'taken', { if: { ts } })
    await rejects(db.delete('t', 'seat', { if: { ts } }), { reason: 'CONDITION_FAILED', definite: true })
    equal((await db.get('t', 'seat', { at: ts }))?.value, '')
    await rejects(db.get('missing', 'k'), { reason: 'TABLE_NOT_FOUND' })
  },

  async 'getMany reads keys, prefixes and ranges at one timestamp'() {
    const db = client()
    const { ts } = await db.batch('t', [...'abc\\'].map(name => ({ type: 'set', key: `many/${name}`, value: BINARY })))
    const [a, b, c, backslash] = [...'abc\\'].map(name => ({ key: `many/${name}`, value: BINARY, ts }))
    await db.delete('t', 'many/a')
    const options = { prefixes: ['many/', 'many/x'], ranges: [{ from: 'many/a', to: 'many/b' }], limit: 2, reverse: true, at: ts }
    const found = await db.getMany('t', ['many/a', '--none', 'many/\\'], options)
    deepEqual(found, { rows: [a, null, backslash], prefixes: [[c, b], []], ranges: [[a]], ts })
    deepEqual((await db.getMany('t', ['many/a', 'many/b'])).rows, [null, b])
    deepEqual((await db.getMany('t', [], { prefixes: ['many/'], limit: 0 })).prefixes, [[]])
  },

  async 'a range continues after a packed key'() {
    const db = client()
    const numbers = Array.from({ length: 50 }, (_, at) => BigInt(at - 5))
    await db.batch('t', numbers.map(number => ({ type: 'set', key: pack(['page', number]), value: '' })))
    const page = { prefix: pack(['page']), after: pack(['page', 0]) }
    const numbersOf = async rows => (await pluck('key', rows)).map(key => unpack(key)[1])
    deepEqual(await numbersOf(db.range('t', page)), numbers.slice(6))
    deepEqual(await numbersOf(db.range('t', { ...page, reverse: true, limit: 2 })), [-1n, -2n])
    const seen = await db.transaction(tx => {
      tx.set('t', page.after, 'own')
      return numbersOf(tx.range('t', { ...page, limit: 2 }))
    })
    deepEqual(seen, [1n, 2n])
  },

  async 'rows and counters show their time to live'() {
    const db = client()
    const HOUR_MS = 3_600_000
    await dev.ebla('table', 'create', 'expiring', '--ttl', '5h')
    await db.set('expiring', 'a', '')
    await db.set('expiring', 'b', '', { ttl: 'off' })
    await db.add('expiring', 'c', 1, { ttl: HOUR_MS })
    equal(await db.add('expiring', 'c', 1, { ttl: 9 * HOUR_MS }), 2n)
    await db.batch('expiring', [{ type: 'add', key: 'd', delta: 1, ttl: 2 * HOUR_MS }, { type: 'add', key: 'e', delta: 1, ttl: 'off' }])
    await db.transaction(tx => tx.add('expiring', 'f', 1, { ttl: 3 * HOUR_MS }))
    const rows = await take(db.range('expiring'))
    deepEqual(rows.map(({ expiresMs }) => expiresMs && Math.round((expiresMs - Date.now()) / HOUR_MS)), [5, undefined, 1, 2, undefined, 3])
    deepEqual(await Promise.all(rows.map(row => db.get('expiring', row.key))), rows)
  },

  async 'a failed condition has the row that it found'() {
    const db = client()
    const found = { key: 'lock', value: BINARY, ...(await db.set('t', 'lock', BINARY)) }
    await rejects(db.set('t', 'lock', 'bob', { if: { absent: true } }), { reason: 'CONDITION_FAILED', found })
    await rejects(db.delete('t', 'lock', { if: { value: 'bob' } }), { reason: 'CONDITION_FAILED', found })
    await db.delete('t', 'lock', { if: { value: BINARY } })
    const error = await db.delete('t', 'lock', { if: { ts: found.ts } }).catch(error => error)
    deepEqual([error.reason, error.found], ['CONDITION_FAILED', undefined])
  },

  async 'a revert brings a prefix back, and can be undone'() {
    const db = client()
    const values = () => pluck('value', db.range('t', { prefix: 'undo/' }))
    const { ts } = await db.batch('t', [...'ab'].map(name => ({ type: 'set', key: `undo/${name}`, value: 'old' })))
    await db.batch('t', [...'bc'].map(name => ({ type: 'set', key: `undo/${name}`, value: 'new' })))
    equal((await db.revert('t', 'undo/', { to: ts, dryRun: true })).restored, 1)
    const { before, ...counts } = await db.revert('t', 'undo/', { to: ts })
    deepEqual([counts, await values()], [{ restored: 1, deleted: 1, unchanged: 1, skipped: 0, to: ts }, ['old', 'old']])
    ok(before > ts)
    await db.revert('t', 'undo/', { to: before })
    deepEqual(await values(), ['old', 'new', 'new'])
    await rejects(db.revert('t', 'undo/', {}), REFUSED)
  },

  async 'bounded and session reads'() {
    const db = client()
    const { ts, session } = await db.set('t', 'hot', 'v')
    deepEqual(await db.get('t', 'hot', { session }), { key: 'hot', value: 'v', ts })
    const deleted = await db.delete('t', 'hot')
    match(`${session} ${deleted.session}`, /^[\d.]+ [\d.]+$/)
    equal(await db.get('t', 'hot', { session: deleted.session }), null)
    equal(await db.get('t', 'cold', { bounded: 5_000 }), null)
    await rejects(db.get('t', 'hot', { session: '1.999.1.1' }), { reason: 'WRITE_LOST' })
    for (const options of [{ bounded: 0 }, { session: 'x' }, { bounded: 1, session }, { bounded: 1, at: ts }]) await rejects(db.get('t', 'hot', options), REFUSED)
  },

  async 'bad arguments are refused, also by the types'() {
    const db = client()
    for (const urls of [[], '127.0.0.1:7400', 'http://[']) throws(() => connect(urls), REFUSED)
    throws(() => connect(dev.url, { token: 'a\nb' }), REFUSED)
    throws(() => connect(dev.url, { ca: dev.ca }), REFUSED)
    // @ts-expect-error: a misspelt option
    await rejects(db.watch('t', { prefx: 'a' }), REFUSED)
    // @ts-expect-error: an object as a value
    await rejects(db.set('t', 'k', {}), REFUSED)
    // @ts-expect-error: no key
    await rejects(db.set('t', undefined, ''), REFUSED)
    // @ts-expect-error: a missing parameter
    await rejects(db.sql('SELECT $1', [undefined]), REFUSED)
    await rejects(db.set('t', '\ud800', ''), REFUSED)
    await rejects(db.add('t', 'k', 2 ** 53), REFUSED)
    await rejects(db.publish('r', 'x'.repeat(3 << 20)), REFUSED)
    await rejects(db.replica({ table: 'notes', prefix: 'a/' }), REFUSED)
  },

  async 'concurrent transactions lose no update and see no phantom'() {
    const db = client()
    const append = () => db.transaction(async tx => tx.set('t', 'tally', `${(await tx.get('t', 'tally'))?.value ?? ''}x`))
    const claim = name =>
      db.transaction(async tx => {
        if ((await take(tx.range('t', { prefix: 'slot/' }))).length < 2) tx.set('t', `slot/${name}`, '')
      })
    await Promise.all([...'abcdef'].flatMap(name => [append(), claim(name)]))
    equal((await db.get('t', 'tally'))?.value, 'xxxxxx')
    equal((await take(db.range('t', { prefix: 'slot/' }))).length, 2)
  },

  async 'a transaction reads its writes, and drops them if it throws'() {
    const db = client()
    await db.batch('t', [...'abde'].map(name => ({ type: 'add', key: `own/${name}`, delta: 1 })))
    const failed = db.transaction(async tx => {
      tx.delete('t', 'own/a')
      tx.add('t', 'own/b', 2)
      tx.set('t', 'own/c', 'new')
      deepEqual([await tx.get('t', 'own/a'), (await tx.get('t', 'own/b'))?.value], [null, 3n])
      deepEqual(await pluck('value', tx.range('t', { prefix: 'own/', limit: 3 })), [3n, 'new', 1n])
      throw new RangeError()
    })
    await rejects(failed, RangeError)
    equal(await db.get('t', 'own/c'), null)
  },

  async 'an error from inconsistent reads runs the transaction again'() {
    const db = client()
    const seen = await db.transaction(async tx => {
      const first = await tx.get('t', 'pair/a')
      if (!first) await db.batch('t', ['pair/a', 'pair/b'].map(key => ({ type: 'set', key, value: 'both' })))
      equal(first?.value, (await tx.get('t', 'pair/b'))?.value)
      return first?.value
    })
    equal(seen, 'both')
  },

  async files() {
    const db = client()
    const [path, bytes, meta] = ['a/../ü #?.png', new Uint8Array(randomBytes(300_000)), { note: 'a&b=ü+' }]
    const file = await db.putFile('media', path, new Blob([bytes]), { meta, if: { absent: true } })
    deepEqual(await db.describeFile('media', path), { ...file, path, meta, size: bytes.length, contentType: 'image/png' })
    deepEqual(await db.getFile('media', path), bytes)
    deepEqual(await db.getFile('media', path, { offset: 5, length: 3, sha256: file.sha256 }), bytes.slice(5, 8))
    await rejects(db.putFile('media', path, bytes, { if: { absent: true } }), { reason: 'CONDITION_FAILED' })
    deepEqual(await take(db.listFiles('media', { prefix: 'a/' })), [file])
    deepEqual(await take(db.listFiles('media', { prefix: 'a/', folders: true })), [{ folder: 'a/../' }])
    deepEqual([await db.deleteFile('media', path), await db.deleteFile('media', path), await db.describeFile('media', path)], [true, false, null])
    await db.putFile('media', 'logo.svg', '<svg/>')
    match(await db.fileUrl('media', 'logo.svg'), /^data:/)
  },

  async 'SQL and search'() {
    const db = client()
    await db.sql('CREATE TABLE items (id bigint PRIMARY KEY, title text, data bytea, ids bigint[], doc jsonb, weight float8, note text)')
    const row = { id: MAX, title: `keyboard '); \\" ${MAX}`, data: BINARY, ids: [1n, -MAX], doc: { big: MAX, small: 1.5 }, weight: Infinity, note: null }
    equal((await db.sql('INSERT INTO items VALUES ($1, $2, $3, $4, $5, $6, $7)', Object.values(row))).changed, 1)
    deepEqual((await db.sql('SELECT * FROM items')).rows, [row])
    deepEqual((await db.sql('SELECT $1::timestamptz < now(), $2::text[]', [new Date(0), ['a,"b']])).values, [[true, ['a,"b']]])
    const typed = [5, 5n, 1.5, false, NaN, Uint8Array.of(255), [1n, null], [1, Infinity], { a: [1] }]
    deepEqual((await db.sql(`SELECT ${typed.map((_, at) => `$${at + 1}`)}`, typed)).values, [typed])
    deepEqual((await db.sql("SELECT $1 + interval '1 day' < $2", [new Date(0), new Date()])).values, [[true]])
    await rejects(db.sql('SELEC'), { reason: 'BAD_QUERY', definite: true })
    await dev.ebla('search', 'set', 'items', '--text', 'title')
    const { hits } = await db.search('items', 'keyb', { asYouType: true, highlight: ['title'], fresh: true, pageSize: 5 })
    deepEqual(hits.map(hit => [hit.row.id, hit.highlights.title.spans]), [[MAX, [[0, 8]]]])
  },

  async "TLS needs the cluster's CA"() {
    const urls = [dev.url.replace('http', 'https')]
    const db = client(urls, { ca: dev.ca })
    equal(await db.get('t', 'none'), null)
    equal((await db.who('empty')).subscribers, 0)
    await rejects(client(urls).set('t', 'k', ''), { message: /certificate/, definite: true })
  },
}
