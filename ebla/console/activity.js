// @ts-check
// What runs at all workers, who blocks whom, and which statements cost most. It all comes by SQL.

import { confirmAction } from '/console/dialog.js'
import { choice, field, make, note, panel, quiet, show, table } from '/console/dom.js'
import { live } from '/console/live.js'
import { execute, executeWrite } from '/console/query.js'
import { count, duration, latency } from '/console/words.js'
import { act } from '/console/write.js'

/** @import { Result, Value } from '/console/query.js' */
/** @import { Send } from '/console/write.js' */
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

const ORDERS = [['total_exec_time', 'total time'], ['mean_exec_time', 'mean time'], ['calls', 'calls'], ['rows_read', 'rows read']]

/** @param {string} order */
const costs = order => `/* console activity */ SELECT query, calls, total_exec_time, mean_exec_time, max_exec_time, rows_read, rows FROM pg_stat_statements
  WHERE query !~ 'pg_stat_(activity|statements)' ORDER BY ${order} DESC, queryid LIMIT ${ROWS}`

/** @param {Value[]} session */
const cancel = ([pid, start]) => act('statement.cancel', [pid, start], async send => {
  const { rows } = await executeWrite(send, { sql: CANCEL, params: [pid, start] })
  note(rows.length ? 'Cancel request sent.' : 'The statement has already ended.')
})

/** @param {Value[]} session */
const end = ([pid, , , state, , query]) => confirmAction({
  control: 'session.end',
  title: `End session ${pid}`,
  intro: ['Its connection closes, its transaction rolls back, and its locks are released. It was ', state, ': ', make('code', {}, query)],
  verb: 'End session',
  run: async (/** @type {Send} */ send) => {
    const [[ended]] = (await executeWrite(send, { sql: END, params: [pid] })).rows
    return ended === 'false' ? 'The session has already ended.' : `Session ${pid} ended.`
  },
})

const reset = () => confirmAction({
  control: 'statistics.reset',
  title: 'Reset statistics',
  intro: 'All workers discard the statistics of all statements. This needs an admin token.',
  verb: 'Reset statistics',
  run: (/** @type {Send} */ send) => executeWrite(send, { sql: 'SELECT pg_stat_statements_reset()' }).then(() => 'Statistics reset.'),
})

/** @param {Value[]} session */
function stateOf([, , , state, , , blockers, waiters]) {
  const names = blockers?.replace(/\b0\b/, 'another client').replace(/(\d) /g, '$1, ')
  return [make('div', { class: names && 'state warn' }, names ? `blocked by ${names}` : state), waiters !== '0' && make('div', { class: 'state bad' }, `blocks ${waiters}`)]
}

/** @param {string} name @param {Value[]} session @param {(session: Value[]) => unknown} action */
const button = (name, session, action) =>
  make('button', { id: encodeURIComponent(`${name}-${session[0]}-${session[1]}`), 'aria-label': `${name} ${session[0]}`, onclick: () => action(session) }, name)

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

/** The notes name the workers that are left out. @param {string} title @param {Columns} columns */
const listed = (title, columns) => (/** @type {Pick<Result, 'rows' | 'notes'>} */ { rows, notes }) => [
  notes.map(text => make('p', { class: 'failed' }, text)),
  rows.length ? table(title, columns, rows) : quiet(`No ${title.toLowerCase()}.`),
  rows.length === ROWS && quiet(`Showing the first ${ROWS}.`),
]

/** @param {string} sql */
const reader = sql => () => execute({ sql }).then(({ rows, notes }) => ({ rows, notes }))

/** @returns {HTMLElement} */
export function activityPanel() {
  const list = make('div', { class: 'waits' })
  live(list, reader(SESSIONS), listed('Running statements', SESSION_COLUMNS), 2)
  return panel('Running statements', list)
}

/** @param {HTMLElement} place */
export function openActivity(place) {
  const list = make('div', { class: 'waits' })
  const look = () => live(list, reader(costs(order.value)), listed('Counted statements', COST_COLUMNS), 10)
  /** @type {HTMLSelectElement} */
  const order = choice('order', ORDERS, '', look)
  show(place, activityPanel(), panel('Most expensive statements',
    make('form', { class: 'row' }, field('Order by', order), make('button', { type: 'button', onclick: reset }, 'Reset')), list,
    quiet('Counted since each worker started, or since a reset. The runbook says what to do when ', make('a', { href: '#/runbook/a-statement-is-slow-or-stuck' }, 'a statement is slow or stuck'), '.')))
  look()
}
