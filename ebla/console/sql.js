// @ts-check
// A statement, and its result page by page.

import { activityPanel } from '/console/activity.js'
import { attempt, make, quiet, show, submit, table } from '/console/dom.js'
import { historyPanel, loadDraft, saveDraft } from '/console/history.js'
import { execute, isNumeric } from '/console/query.js'
import { latency, some } from '/console/words.js'

/** @import { Result, Value } from '/console/query.js' */

export const title = 'SQL'

/** Rows of a page. */
const ROWS = 200

/** Characters that are shown of a value. */
const CHARACTERS = 500

const EXAMPLE = 'SELECT table_name, table_type FROM information_schema.tables ORDER BY 1'

/** @param {Value} text */
function cell(text) {
  if (text === null) return make('i', { class: 'soft' }, 'NULL')
  return text.length > CHARACTERS ? `${text.slice(0, CHARACTERS)}…` : text
}

/** @param {Result} result @param {number} elapsed_ms @param {() => void} next */
function shown({ columns, rows, command, changed, notes, stats, ...result }, elapsed_ms, next) {
  const cells = columns.map(({ name, type }, at) =>
    [[make('b', {}, name), ' ', make('small', {}, type)], (/** @type {Value[]} */ row) => cell(row[at]), isNumeric(type) && 'number'])
  const count = changed === null && !columns.length ? command : `${command}: ${some(changed ?? rows.length, 'row')}`
  const sheet = table('Result', cells, rows)
  sheet.className = 'sheet result'
  return [
    quiet(`${count} in ${latency(elapsed_ms * 1_000)}. Tablet servers read ${some(stats.rows_read, 'row')} and sent ${stats.rows_sent}.`),
    notes.map(note => quiet(note)),
    columns.length > 0 && sheet,
    result.next && make('p', { class: 'buttons' }, make('button', { onclick: next }, 'Next page')),
  ]
}

/** @param {HTMLElement} place @returns {() => void} what cancels the statement when the page is left */
export function open(place) {
  /** @type {HTMLTextAreaElement} */
  const text = make('textarea', { id: 'statement', rows: 8, spellcheck: 'false', required: true, value: loadDraft() ?? EXAMPLE, oninput: () => saveDraft(text.value) })
  const output = make('div', { role: 'status' })
  const activity = activityPanel()
  const history = historyPanel(sql => {
    // Text that has never run would be lost.
    history.keep(text.value.trim())
    text.value = sql
    saveDraft(sql)
    text.focus()
  })
  let running = new AbortController()
  const cancel = () => {
    running.abort()
    show(output, quiet('Cancelled. If the statement writes, check whether it had already committed.'))
    text.focus()
  }

  /** @param {string} sql @param {string | null} page */
  const run = (sql, page) => attempt(output, async () => {
    running.abort()
    running = new AbortController()
    const [{ signal }, began] = [running, performance.now()]
    show(output, quiet('Running… ', make('button', { onclick: cancel }, 'Cancel')))
    const result = await execute({ sql, page, page_size: ROWS }, signal).catch(error => signal.aborted ? null : Promise.reject(error))
    if (result) show(output, ...shown(result, performance.now() - began, () => run(sql, result.next)))
  })
  const start = () => {
    const sql = text.value.slice(text.selectionStart, text.selectionEnd).trim() || text.value
    history.add(sql.trim())
    run(sql, null)
  }
  text.addEventListener('keydown', event => event.key === 'Enter' && (event.ctrlKey || event.metaKey) && !event.repeat && start())
  const editor = make('section', { class: 'panel', 'aria-label': 'Query' },
    make('form', { onsubmit: submit(start) }, make('label', { for: 'statement' }, 'Statement'), text,
      make('p', { class: 'buttons' }, make('button', { class: 'strong' }, 'Run'), make('small', {}, 'or press Ctrl+Enter. If text is selected, only that runs.'))), output)
  show(place, make('h1', {}, 'SQL'), make('div', { class: 'two workbench' }, make('div', { class: 'stack' }, editor, activity.element), history.element))
  return () => {
    running.abort()
    activity.close()
  }
}
