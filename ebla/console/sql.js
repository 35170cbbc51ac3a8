// @ts-check
// A statement, and its result page by page.

import { ask } from '/console/api.js'
import { attempt, make, quiet, show, submit, table } from '/console/dom.js'
import { some } from '/console/words.js'

export const title = 'SQL'

/** Rows of a page. */
const ROWS = 200

/** Characters that are shown of a value. */
const CHARACTERS = 500

/**
 * @typedef {object} Result
 * @property {{ name: string }[]} columns
 * @property {unknown[][]} rows
 * @property {string | null} next
 * @property {string} command
 * @property {number | null} changed
 * @property {string[]} notes
 * @property {{ rows_read: number, rows_sent: number }} stats
 */

/**
 * Keeps all digits of an integer that a JavaScript number would round.
 * @param {string} _ @param {unknown} value @param {{ source?: string }} [context]
 */
export const exact = (_, value, context) => Number.isInteger(value) && !Number.isSafeInteger(value) ? context?.source ?? value : value

/** @param {unknown} value */
function cell(value) {
  if (value === null) return make('i', {}, 'NULL')
  const text = typeof value === 'string' ? value : JSON.stringify(value)
  return text.length > CHARACTERS ? `${text.slice(0, CHARACTERS)}…` : text
}

/** @param {Result} result @param {() => void} next */
function shown({ columns, rows, command, changed, notes, stats, ...result }, next) {
  const cells = columns.map(({ name }, at) => [name, (/** @type {unknown[]} */ row) => cell(row[at])])
  const count = changed === null && !columns.length ? command : `${command}: ${some(changed ?? rows.length, 'row')}`
  return [
    quiet(`${count}. Tablet servers read ${some(stats.rows_read, 'row')} and sent ${stats.rows_sent}.`),
    notes.map(note => quiet(note)),
    columns.length > 0 && table('Result', cells, rows),
    result.next && make('p', { class: 'buttons' }, make('button', { onclick: next }, 'Next page')),
  ]
}

/** @param {HTMLElement} place @returns {() => void} what cancels the statement when the page is left */
export function open(place) {
  const text = make('textarea', { id: 'statement', rows: 6, spellcheck: 'false', required: true, value: 'SELECT table_name, table_type FROM information_schema.tables ORDER BY 1' })
  const output = make('div', { role: 'status' })
  let running = new AbortController()

  /** @param {string} sql @param {string | null} page */
  const run = (sql, page) => attempt(output, async () => {
    running.abort()
    running = new AbortController()
    show(output, quiet('Running…'))
    const body = JSON.stringify({ sql, page, page_size: ROWS })
    const request = { method: 'POST', body, headers: { 'content-type': 'application/json' }, signal: running.signal }
    const response = await ask('sql', request).catch(error => request.signal.aborted ? null : Promise.reject(error))
    if (!response) return
    /** @type {Result} */
    const result = JSON.parse(await response.text(), exact)
    show(output, ...shown(result, () => run(sql, result.next)))
  })
  const start = () => run(text.value, null)
  text.addEventListener('keydown', (/** @type {KeyboardEvent} */ event) => event.key === 'Enter' && (event.ctrlKey || event.metaKey) && start())
  show(place, make('h1', {}, 'SQL'), make('section', { class: 'panel', 'aria-label': 'Query' },
    make('form', { onsubmit: submit(start) }, make('label', { for: 'statement' }, 'Statement'), text,
      make('p', { class: 'buttons' }, make('button', { class: 'strong' }, 'Run'), make('small', {}, 'or press Ctrl+Enter'))), output))
  return () => running.abort()
}
