// @ts-check
// What runs at all workers, who blocks whom, and which statements cost most. It all comes by SQL.

import { giveOrder } from '/console/dialog.js'
import { choice, field, make, note, panel, quiet, repeat, show, table } from '/console/dom.js'
import { execute } from '/console/query.js'
import { count, duration, latency } from '/console/words.js'

/** @import { Result, Value } from '/console/query.js' */
/** @typedef {[string, (row: Value[]) => unknown, string?][]} Columns */

/** Rows of a list. */
const ROWS = 100

/** Blockers come first, also idle ones. Its comment keeps it out of the list, also when another tab runs it. */
const SESSIONS = `/* console activity */ WITH sessions AS (SELECT *, pg_blocking_pids(pid) AS blockers FROM pg_stat_activity)
  SELECT pid, query_start::text, extract(epoch FROM now() - query_start), state, concat_ws(' ', nullif(application_name, ''), host(client_addr)),
    query, array_to_string(blockers, ' '), coalesce(waiters, 0)
  FROM sessions LEFT JOIN (SELECT blocker, count(*) AS waiters FROM sessions, unnest(blockers) blocker GROUP BY 1) waits ON blocker = pid
  WHERE (state NOT IN ('', 'idle') OR waiters > 0) AND query NOT LIKE '/* console activity */%' ORDER BY 8 DESC, query_start, pid LIMIT ${ROWS}`

/** The start time spares a later statement of that session. */
const CANCEL = '/* console activity */ SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE pid = $1 AND query_start = $2'
const END = '/* console activity */ SELECT pg_terminate_backend($1)'
const STATE = '/* console activity */ SELECT state, query FROM pg_stat_activity WHERE pid = $1'

const ORDERS = [['total_exec_time', 'total time'], ['mean_exec_time', 'mean time'], ['calls', 'calls'], ['rows_read', 'rows read']]

/** @param {string} order */
const costs = order => `/* console activity */ SELECT query, calls, total_exec_time, mean_exec_time, max_exec_time, rows_read, rows FROM pg_stat_statements
  WHERE query !~ 'pg_stat_(activity|statements)' ORDER BY ${order} DESC, queryid LIMIT ${ROWS}`

/** @param {Value[]} session */
async function cancel([pid, start]) {
  const tell = (/** @type {Result} */ { rows }) => note(rows.length ? 'Cancel request sent.' : 'The statement has already ended.')
  await execute({ sql: CANCEL, params: [pid, start] }).then(tell, error => note(error.message, 'bad'))
}

/** @param {Value[]} session */
function end([pid]) {
  const ask = async (/** @type {string} */ sql) => {
    const [row] = (await execute({ sql, params: [pid] })).rows
    if (!row || row[0] === 'false') throw new Error('The session has already ended.')
    return row
  }
  giveOrder({
    title: `End session ${pid}`,
    intro: 'Its connection closes, its transaction rolls back, and its locks are released.',
    check: () => ask(STATE).then(([state, query]) => [`It is ${state}: `, make('code', {}, query)]),
    verb: 'End session',
    run: () => ask(END).then(() => `Session ${pid} ended.`),
  })
}

/** @param {Value[]} session */
function stateOf([, , , state, , , blockers, waiters]) {
  const names = blockers?.replace(/\b0\b/, 'another client').replace(/(\d) /g, '$1, ')
  return [make('div', { class: names && 'state warn' }, names ? `blocked by ${names}` : state), waiters !== '0' && make('div', { class: 'state bad' }, `blocks ${waiters}`)]
}

/** @param {string} name @param {Value[]} session @param {(session: Value[]) => unknown} act */
const button = (name, session, act) =>
  make('button', { id: encodeURIComponent(`${name}-${session[0]}-${session[1]}`), 'aria-label': `${name} ${session[0]}`, onclick: () => act(session) }, name)

/** @type {Columns} */
const SESSION_COLUMNS = [
  ['PID', ([pid]) => pid, 'wide'],
  ['Query', ([, , , , , query]) => make('code', {}, query), 'main'],
  ['Client', ([, , , , client]) => client || '–', 'wide'],
  ['State', stateOf],
  ['Time', ([, , seconds]) => duration(Number(seconds) * 1_000), 'number'],
  ['', session => [session[3] === 'active' && button('Cancel', session, cancel), ' ', button('End', session, end)], 'number'],
]

/** @param {Value} ms */
const time = ms => latency(Number(ms) * 1_000)

/** @type {Columns} */
const COST_COLUMNS = [
  ['Statement', ([query]) => make('code', {}, query), 'main'],
  ['Calls', row => count(Number(row[1])), 'number'],
  ['Total time', row => time(row[2]), 'number'],
  ['Mean', row => time(row[3]), 'number wide'],
  ['Max', row => time(row[4]), 'number wide'],
  ['Rows read', row => count(Number(row[5])), 'number wide'],
  ['Rows returned', row => count(Number(row[6])), 'number wide'],
]

/** The notes name the workers that are left out. @param {HTMLElement} list @param {string} sql @param {[string, Columns]} layout */
async function fill(list, sql, [title, columns]) {
  const listed = (/** @type {Result} */ { rows, notes }) => [
    notes.map(text => make('p', { class: 'failed' }, text)),
    rows.length ? table(title, columns, rows) : quiet(`No ${title.toLowerCase()}.`),
    rows.length === ROWS && quiet(`Showing the first ${ROWS}.`),
  ]
  show(list, await execute({ sql }).then(listed, error => quiet(error.message)))
}

/** @returns {{ element: HTMLElement, close: () => void }} */
export function activityPanel() {
  const list = make('div', { class: 'waits' })
  return { element: panel('Running statements', list), close: repeat(2, () => fill(list, SESSIONS, ['Running statements', SESSION_COLUMNS])) }
}

/** @param {HTMLElement} place @returns {() => void} what ends the refreshes */
export function openActivity(place) {
  const [activity, list] = [activityPanel(), make('div', { class: 'waits' })]
  const look = () => fill(list, costs(order.value), ['Counted statements', COST_COLUMNS])
  /** @type {HTMLSelectElement} */
  const order = choice('order', ORDERS, '', look)
  const reset = () => giveOrder({
    title: 'Reset statistics',
    intro: 'This needs an admin token.',
    check: async () => 'All workers will discard the statistics of all statements.',
    verb: 'Reset statistics',
    run: () => execute({ sql: 'SELECT pg_stat_statements_reset()' }).then(look).then(() => 'Statistics reset.'),
  })
  show(place, activity.element, panel('Most expensive statements',
    make('form', { class: 'row' }, field('Order by', order), make('button', { type: 'button', onclick: reset }, 'Reset')), list,
    quiet('Counted since each worker started, or since a reset. The runbook says what to do when ', make('a', { href: '#/runbook/a-statement-is-slow-or-stuck' }, 'a statement is slow or stuck'), '.')))
  const stop = repeat(10, look)
  return () => {
    stop()
    activity.close()
  }
}
