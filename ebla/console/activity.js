// @ts-check
// The running statements and open transactions of the user's token, from pg_stat_activity.

import { get } from '/console/api.js'
import { make, note, panel, quiet, repeat, show, table } from '/console/dom.js'
import { execute } from '/console/query.js'
import { duration } from '/console/words.js'

/** @import { Statement, Value } from '/console/query.js' */

/** Its comment keeps it out of the list, also when another tab runs it. */
const LIST = `/* console activity */ SELECT pid, query_start::text, extract(epoch FROM now() - query_start), state, application_name, query
  FROM pg_stat_activity WHERE state NOT IN ('', 'idle') AND query NOT LIKE '/* console activity */%'`

/** The start time spares a later statement of that session, and the same pid at another worker. */
const CANCEL = '/* console activity */ SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE pid = $1 AND query_start = $2'

/** A request goes to a random worker, which knows only its own sessions. Four for each worker miss a given one less than once in 50 times. */
const [REQUESTS_PER_WORKER, REQUESTS_MAX] = [4, 32]

/** @param {Statement} statement @returns {Promise<Value[][]>} The rows of all answers. */
async function sampleWorkers(statement) {
  const { length } = await get('workers').catch(() => [])
  const rows = []
  for (let left = length > 1 ? Math.min(length * REQUESTS_PER_WORKER, REQUESTS_MAX) : 1; left > 0; left--) rows.push(...(await execute(statement)).rows)
  return rows
}

/** @param {Value[]} session */
const idOf = ([pid, start]) => encodeURIComponent(`${start}-${pid}`)

/** @param {Value[]} session */
async function cancel([pid, start]) {
  const found = await sampleWorkers({ sql: CANCEL, params: [pid, start] })
  note(found.length ? 'Cancel request sent.' : 'The statement was not found. Try again if it stays in the list.')
}

/** @type {[string, (session: Value[]) => unknown, string?][]} */
const COLUMNS = [
  ['PID', ([pid]) => pid, 'wide'],
  ['Query', ([, , , , , query]) => make('code', {}, query), 'main'],
  ['Application', ([, , , , application]) => application || '–', 'wide'],
  ['State', ([, , , state]) => state],
  ['Time', ([, , seconds]) => duration(Number(seconds) * 1_000), 'number'],
  ['', session => session[3] === 'active' && make('button', { id: idOf(session), 'aria-label': `Cancel ${session[0]}`, onclick: () => cancel(session) }, 'Cancel'), 'number'],
]

/** @param {Value[][]} rows */
function listed(rows) {
  const sessions = [...new Map(rows.map(row => [idOf(row), row])).values()].sort((one, other) => idOf(one) < idOf(other) ? -1 : 1)
  return sessions.length ? table('Activity', COLUMNS, sessions) : quiet('No running statements.')
}

/** @returns {{ element: HTMLElement, close: () => void }} */
export function activityPanel() {
  const list = make('div', { class: 'waits' })
  const close = repeat(2, async () => show(list, await sampleWorkers({ sql: LIST }).then(listed, error => quiet(error.message))))
  return { element: panel('Running statements', list), close }
}
