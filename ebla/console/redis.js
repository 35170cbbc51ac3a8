// @ts-check
// The keys of a Redis table, and the beginning of one key's value.

import { order, tablePath } from '/console/api.js'
import { told } from '/console/bytes.js'
import { attempt, factList, field, input, make, panel, quiet, reveal, show, submit, table } from '/console/dom.js'
import { count, duration } from '/console/words.js'

/** Keys of a page, and members of a key. */
const SHOWN = 50

/** Calls of SCAN for one page. A rare pattern then continues on the next page. */
const SCANS = 20

/** @typedef {(...command: (string | number)[]) => Promise<any>} Call */

/**
 * For each type: the command for its length, that for its first members, and the titles of their parts.
 * @type {Record<string, [string, (string | number)[], string[]]>}
 */
const TYPES = {
  string: ['strlen', ['getrange', 0, 4095], ['Value']],
  list: ['llen', ['lrange', 0, SHOWN - 1], ['Element']],
  set: ['scard', ['sscan', 0, 'count', SHOWN], ['Member']],
  hash: ['hlen', ['hscan', 0, 'count', SHOWN], ['Field', 'Value']],
  zset: ['zcard', ['zrange', 0, SHOWN - 1, 'withscores'], ['Member', 'Score']],
  stream: ['xlen', ['xrange', '-', '+', 'count', SHOWN], ['Id', 'Fields']],
}

/** @param {string} name @param {number} db @returns {Call} */
const caller = (name, db) => async (...command) => {
  const answer = await order(`${tablePath(name)}/redis`, { command: command.map(String), db })
  /** @type {(reply: unknown) => unknown} */
  const read = reply => Array.isArray(reply) ? reply.map(read) : typeof reply === 'string' ? told({ ...answer, reply }, 'reply') : reply
  return read(answer.reply)
}

/** @param {Call} call @param {string} key */
async function keyCard(call, key) {
  const type = await call('type', key)
  if (!TYPES[type]) return quiet('The key is gone.')
  const [measure, [command, ...rest], titles] = TYPES[type]
  const [length, left, reply] = await Promise.all([call(measure, key), call('pttl', key), call(command, key, ...rest)])
  const cells = [String(command).endsWith('scan') ? reply[1] : reply].flat(2).map(cell => [cell].flat().join(' '))
  const starts = [...cells.keys()].filter(at => at % titles.length === 0)
  const columns = titles.map((title, at) => [title, (/** @type {number} */ start) => make('span', { class: 'key' }, cells[start + at])])
  const shown = type === 'string' ? Number(rest[1]) + 1 : starts.length
  return make('div', { class: 'card' }, make('h3', { class: 'key' }, key),
    factList([['Type', type], ['Length', count(length)], ['Expires', left < 0 ? 'never' : `in ${duration(left)}`]]),
    table('Value', columns, starts), shown < length && quiet(`Only the first ${count(shown)} are shown.`))
}

/**
 * @param {HTMLElement} place
 * @param {string} name
 * @param {URLSearchParams} _
 * @param {HTMLElement} chooser The field in which people choose another table.
 */
export function openRedis(place, name, _, chooser) {
  const [pattern, db] = [input('pattern', { value: '*' }), input('database', { type: 'number', min: 0, max: 15, value: '0' })]
  const [list, card] = [make('div', {}), make('div', { role: 'status' })]
  /** A late answer goes to a place that is gone. @param {HTMLElement} outer @param {() => Promise<unknown>} content */
  const fill = (outer, content) => {
    const inside = make('div', { class: 'waits' })
    outer.replaceChildren(inside)
    return attempt(inside, async () => show(inside, await content()))
  }
  /** @type {(call: Call, match: string, cursor: string) => Promise<unknown>} */
  const page = (call, match, cursor) => fill(list, async () => {
    const keys = []
    for (let scans = 0; scans < SCANS && keys.length < SHOWN && (scans === 0 || cursor !== '0'); scans++) {
      const [next, found] = await call('scan', cursor, 'match', match, 'count', SHOWN * (1 + scans ** 2))
      cursor = next
      keys.push(...found)
    }
    /** @param {string} key */
    const link = key => make('button', { class: 'link key', onclick: () => fill(card, () => keyCard(call, key)).then(() => reveal(card)) }, key || '(empty)')
    return make('div', {}, keys.length ? table('Keys', [['Key', link]], keys.sort()) : quiet('No keys found.'),
      cursor !== '0' && make('p', { class: 'buttons' }, make('button', { onclick: () => page(call, match, cursor) }, 'Next page')))
  })
  const refresh = () => {
    show(card, quiet('Select a key.'))
    page(caller(name, Number(db.value)), pattern.value || '*', '0')
  }
  place.replaceChildren(
    make('form', { class: 'row', onsubmit: submit(refresh) }, chooser, field('Pattern', pattern), field('Database', db), make('button', {}, 'Show')),
    make('div', { class: 'two' }, make('div', { class: 'stack' }, panel('Keys', list)), make('div', { class: 'stack beside' }, panel('Key details', card))))
  refresh()
}
