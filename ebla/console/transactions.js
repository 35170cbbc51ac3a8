// @ts-check
// Transactions: what is prepared, which rows are locked, and who waits.

import { get } from '/console/api.js'
import { told } from '/console/bytes.js'
import { factList, make, panel, quiet, table } from '/console/dom.js'
import { live } from '/console/live.js'
import { count, duration } from '/console/words.js'

/** `ebla status` warns of an older prepare, too. */
const PREPARE_WARNED_MS = 60_000

/** @typedef {{ table: string, tablet: number, key: string, changes: number, age_ms: number, home_table: string | null, home_tablet: number | null }} Prepared */
/** @typedef {{ table: string, key: string, to: string | null, mode: string, owner: string, age_ms: number | null, blocked_by: string[] }} Lock */

/** @param {string} text */
const key = text => make('span', { class: 'key' }, text)

/** @type {[string, (part: Prepared) => unknown, string?][]} */
const PREPARED = [
  ['Table', part => part.table],
  ['Tablet', part => String(part.tablet), 'wide'],
  ['Key', part => key(told(part, 'key'))],
  ['Home', part => part.home_tablet ? `tablet ${part.home_tablet} of ${part.home_table}` : 'unknown'],
  ['Changes', part => count(part.changes), 'number wide'],
  ['Age', ({ age_ms }) => make('span', { class: age_ms >= PREPARE_WARNED_MS && 'state warn' }, duration(age_ms)), 'number'],
]

/** @type {[string, (lock: Lock) => unknown, string?][]} */
const LOCKS = [
  ['Table', lock => lock.table],
  ['Key', lock => lock.to === null ? key(told(lock, 'key')) : [key(told(lock, 'key') || '(start)'), ' to ', key(told(lock, 'to') || '(end)')]],
  ['Mode', lock => lock.mode, 'wide'],
  ['Owner', lock => key(lock.owner)],
  ['Age', lock => lock.age_ms === null ? '' : duration(lock.age_ms), 'number wide'],
]

/** @type {typeof LOCKS} */
const WAITERS = [...LOCKS, ['Blocked by', lock => key(lock.blocked_by.join(' '))]]

/** @param {string} title @param {typeof PREPARED | typeof LOCKS} columns @param {unknown[]} rows @param {number} total */
const listed = (title, columns, rows, total) => panel(title,
  rows.length ? table(title, columns, rows) : quiet(`No ${title.toLowerCase()}.`),
  total > rows.length && quiet(`Showing the oldest ${count(rows.length)} of ${count(total)}.`))

/** @param {{ counts: Record<string, number>, prepared: Prepared[], locks: Lock[], waiters: Lock[], unreachable: number[] }} found */
const panels = ({ counts, prepared, locks, waiters, unreachable }) => [
  panel('Transactions',
    factList([['Commits', count(counts.commits)], ['Conflicts', count(counts.conflicts)]]),
    quiet('Counted since each server started. The runbook says what to do when ', make('a', { href: '#/runbook/rows-wait-for-a-transaction' }, 'rows wait for a transaction'), '.'),
    unreachable.length > 0 && make('p', { class: 'failed' }, `No answer from ${unreachable.map(id => `s${id}`).join(', ')}. The lists may be incomplete.`)),
  listed('Prepared transactions', PREPARED, prepared, counts.prepared),
  listed('Row locks', LOCKS, locks, counts.locks),
  listed('Waiters', WAITERS, waiters, counts.waiters),
]

/** @param {HTMLElement} place */
export const openTransactions = place => live(place, () => get('transactions'), panels, 3)
