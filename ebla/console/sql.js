// @ts-check
// A statement, and its result page by page.

import { activityPanel } from '/console/activity.js'
import { attempt, make, note, quiet, show, submit, table } from '/console/dom.js'
import { historyPanel, loadDraft, saveDraft } from '/console/history.js'
import { execute, executeWrite, isNumeric, postgresText } from '/console/query.js'
import { cut } from '/console/value.js'
import { clock, latency, some } from '/console/words.js'
import { act } from '/console/write.js'

/** @import { Result, Value } from '/console/query.js' */

export const title = 'SQL'

/** Rows of a page. */
const ROWS = 200

/** Characters that are shown of a value. */
const CHARACTERS = 500

const EXAMPLE = "SELECT table_name, table_type FROM information_schema.tables WHERE table_schema = 'public' ORDER BY 1"

/** Whether a statement surely writes nothing, so that a lost answer is only a failure. @param {string} sql */
const isRead = sql => /^\s*(select|show|table|values)\b/i.test(sql) && !/;\s*\S|\b(into|nextval|setval|pg_\w+\s*\()/i.test(sql)

/** @param {Value} text @param {string} type */
const cell = (text, type) => text === null ? make('i', { class: 'soft' }, 'NULL') : cut(postgresText(text, type), CHARACTERS)

/** @param {Result} result @param {number} elapsed_ms @param {() => void} next */
function shown({ columns, rows, command, changed, notes, stats, ...result }, elapsed_ms, next) {
  const cells = columns.map(({ name, type }, at) =>
    [[make('b', {}, name), ' ', make('small', {}, type)], (/** @type {Value[]} */ row) => cell(row[at], type), isNumeric(type) && 'number'])
  const count = changed === null && !columns.length ? command : `${command}: ${some(changed ?? rows.length, 'row')}`
  const sheet = table('Result', cells, rows)
  sheet.className = 'sheet result'
  return [
    quiet(`${count} in ${latency(elapsed_ms * 1_000)}, at ${clock(Date.now(), 1)}. Tablet servers read ${some(stats.rows_read, 'row')} and sent ${stats.rows_sent}.`),
    notes.map(text => quiet(text)),
    columns.length > 0 && sheet,
    result.next && make('p', { class: 'buttons' }, make('button', { onclick: next }, 'Next page')),
  ]
}

/** @param {HTMLElement} place @returns {() => void} what cancels the statement when the page is left */
export function open(place) {
  /** @type {HTMLTextAreaElement} */
  const text = make('textarea', { id: 'statement', rows: 8, spellcheck: 'false', required: true, value: loadDraft() ?? EXAMPLE, oninput: () => saveDraft(text.value) })
  const output = make('div', { role: 'status' })
  const history = historyPanel(sql => {
    // Text that has never run would be lost.
    history.keep(text.value.trim())
    text.value = sql
    saveDraft(sql)
    text.focus()
  })
  /** @type {AbortController | null} */
  let running = null
  const cancel = () => {
    running?.abort()
    text.focus()
  }

  /** @param {string} sql @param {string | null} page @returns {Promise<unknown>} */
  const run = (sql, page) => act('sql.run', [sql, page], async send => {
    if (running) return note('A statement is running. Wait for it, or cancel it.')
    running = new AbortController()
    const [{ signal }, began, statement] = [running, performance.now(), { sql, page, page_size: ROWS }]
    show(output, quiet('Running… ', make('button', { onclick: cancel }, 'Cancel')))
    await attempt(output, async () => {
      const result = await (isRead(sql)
        ? execute(statement, signal).catch(error => signal.aborted ? null : Promise.reject(error))
        : executeWrite(send, statement, signal))
      show(output, result ? shown(result, performance.now() - began, () => run(sql, result.next)) : quiet('Cancelled.'))
    })
    running = null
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
  show(place, make('h1', {}, 'SQL'), make('div', { class: 'two workbench' }, make('div', { class: 'stack' }, editor, activityPanel()), history.element))
  return () => running?.abort()
}
