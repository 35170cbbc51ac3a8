// The locks of `ebla lock` and of the clients. A lock is a row that expires, and whose value is its fencing token.

import { query, tablePath } from '/console/api.js'
import { bytesOf, percent, told } from '/console/bytes.js'
import { field, input, make, panel, quiet, show, submit, table } from '/console/dom.js'
import { afterKey, page } from '/console/page.js'
import { prefixOf } from '/console/session.js'
import { chooseTable } from '/console/tables.js'
import { moment, some, timeOf } from '/console/words.js'

/** Rows that a page looks through. */
const ROWS = 1_000

/** A fencing token is a timestamp from before the row was written. */
const isLock = ({ value, ts, expires_ms: expires }) => expires !== undefined && /^\d{17,19}$/.test(value) && BigInt(value) <= BigInt(ts)

function listed(rows) {
  const locks = rows.filter(isLock)
  return locks.length === 0 ? quiet(`No locks among these ${some(rows.length, 'row')}.`) : table('Locks', [
    ['Key', each => make('span', { class: 'key' }, told(each, 'key'))],
    ['Fencing token', each => make('code', {}, each.value)],
    ['Held since', each => moment(timeOf(each.value)), 'wide'],
    ['Ends unless renewed', each => moment(each.expires_ms)],
  ], locks)
}

export const openLocks = place => chooseTable(place, ['rows'], (inside, name) => {
  const [prefix, list] = [input('prefix', { value: prefixOf(name) }), make('div', { class: 'waits' })]
  const look = () => {
    const start = percent(bytesOf(prefix.value))
    page(list, more => `${tablePath(name)}/rows${query({ prefix: start, ...more })}`, listed, { none: 'No locks are held.', behind: afterKey, rows: ROWS })
  }
  show(inside, panel('Locks', make('form', { class: 'row', onsubmit: submit(look) }, field('Key prefix', prefix), make('button', {}, 'Show')), list,
    quiet('The row locks of transactions are listed under ', make('a', { href: '#/operations/transactions' }, 'Transactions'), '.')))
  look()
})
