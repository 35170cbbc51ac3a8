// @ts-check
// The keys of a Redis table, and the beginning of one key's value.

import { json, lookUp, tablePath } from '/console/api.js'
import { told } from '/console/bytes.js'
import { factList, field, input, make, panel, quiet, reveal, show, submit, table } from '/console/dom.js'
import { live } from '/console/live.js'
import { count, duration } from '/console/words.js'

/** Keys of a page, and members of a key. */
const SHOWN = 50

/** Calls of SCAN for one page. A rare pattern then continues on the next page. */
const SCANS = 20

/** @typedef {(...command: (string | number)[]) => Promise<any>} Call */

/** Bytes of a string that are shown at first. */
const STRING_BYTES = 4_096

/**
 * For each type: the command for its length, that for its first members, and the titles of their parts.
 * @type {Record<string, [string, (members: number) => (string | number)[], string[]]>}
 */
const TYPES = {
  string: ['strlen', bytes => ['getrange', 0, bytes - 1], ['Value']],
  list: ['llen', members => ['lrange', 0, members - 1], ['Element']],
  set: ['scard', members => ['sscan', 0, 'count', members], ['Member']],
  hash: ['hlen', members => ['hscan', 0, 'count', members], ['Field', 'Value']],
  zset: ['zcard', members => ['zrange', 0, members - 1, 'withscores'], ['Member', 'Score']],
  stream: ['xlen', members => ['xrange', '-', '+', 'count', members], ['Id', 'Fields']],
}

/** @param {string} name @param {number} db @returns {Call} */
const caller = (name, db) => async (...command) => {
  const answer = await (await lookUp(`${tablePath(name)}/redis`, json({ command: command.map(String), db, escaped: true }))).json()
  /** @type {(reply: unknown) => unknown} */
  const read = reply => Array.isArray(reply) ? reply.map(read) : typeof reply === 'string' ? told({ ...answer, reply }, 'reply') : reply
  return read(answer.reply)
}

/** @param {HTMLElement} place @param {Call} call @param {string} key @param {number} [factor] How much more than at first is shown. @returns {Promise<void>} */
const showKey = (place, call, key, factor = 1) => live(place, async () => {
  const type = await call('type', key)
  if (!TYPES[type]) return null
  const wanted = factor * (type === 'string' ? STRING_BYTES : SHOWN)
  const [command, ...rest] = TYPES[type][1](wanted)
  const [length, left, reply] = await Promise.all([call(TYPES[type][0], key), call('pttl', key), call(command, key, ...rest)])
  return { type, wanted, length, left, cells: [String(command).endsWith('scan') ? reply[1] : reply].flat(2).map(cell => [cell].flat().join(' ')) }
}, found => {
  if (!found) return quiet('The key is gone.')
  const { type, wanted, length, left, cells } = found
  const titles = TYPES[type][2]
  const starts = [...cells.keys()].filter(at => at % titles.length === 0)
  const columns = titles.map((title, at) => [title, (/** @type {number} */ start) => make('span', { class: 'key' }, cells[start + at])])
  const shown = type === 'string' ? wanted : starts.length
  return make('div', { class: 'card' }, make('h3', { class: 'key' }, key),
    factList([['Type', type], ['Length', count(length)], ['Expires', left < 0 ? 'never' : `in ${duration(left)}`]]),
    table('Value', columns, starts),
    shown < length && quiet(`Only the first ${count(shown)} are shown. `, make('button', { class: 'link', onclick: () => showKey(place, call, key, factor * 10) }, 'Show more')))
})

/**
 * @param {HTMLElement} place
 * @param {string} name
 * @param {URLSearchParams} _
 * @param {HTMLElement} chooser The field in which people choose another table.
 */
export function openRedis(place, name, _, chooser) {
  const [pattern, db] = [input('pattern', { value: '*' }), input('database', { type: 'number', min: 0, max: 15, value: '0' })]
  const [list, card] = [make('div', { class: 'waits' }), make('div', {}, quiet('Select a key.'))]
  /** @type {(call: Call, match: string, start: string) => Promise<void>} */
  const page = (call, match, start) => live(list, async () => {
    /** @type {string[]} */
    const keys = []
    let cursor = start
    for (let scans = 0; scans < SCANS && keys.length < SHOWN && (scans === 0 || cursor !== '0'); scans++) {
      const [next, found] = await call('scan', cursor, 'match', match, 'count', SHOWN * (1 + scans ** 2))
      cursor = next
      keys.push(...found)
    }
    return { keys: keys.sort(), cursor }
  }, ({ keys, cursor }) => {
    /** @param {string} key */
    const link = key => make('button', { class: 'link key', onclick: () => showKey(card, call, key).then(() => reveal(card)) }, key || '(empty)')
    return [keys.length ? table('Keys', [['Key', link]], keys) : quiet(cursor === '0' ? 'No keys found.' : 'No keys on this page.'),
      cursor !== '0' && make('p', { class: 'buttons' }, make('button', { onclick: () => page(call, match, cursor) }, 'Next page'))]
  })
  const refresh = () => page(caller(name, Number(db.value)), pattern.value || '*', '0')
  show(place,
    make('form', { class: 'row', onsubmit: submit(refresh) }, chooser, field('Pattern', pattern), field('Database', db), make('button', {}, 'Show')),
    make('div', { class: 'two' }, make('div', { class: 'stack' }, panel('Keys', list)), make('div', { class: 'stack beside' }, panel('Key details', card))))
  refresh()
}
