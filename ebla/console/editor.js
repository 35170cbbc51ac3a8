// @ts-check
// Dialogs that edit a cell or a row, insert a row, and delete rows. After an error they stay open with their input.

import { Refused } from '/console/api.js'
import { attempt, make, note, submit } from '/console/dom.js'
import { valueInput } from '/console/inputs.js'
import { execute, withoutPosition } from '/console/query.js'
import { deleteRows, insertRow, selectValues, updateRow } from '/console/statements.js'
import { some } from '/console/words.js'

/** @import { Column, Definition } from '/console/catalog.js' */
/** @import { Statement, Value } from '/console/query.js' */
/** @import { Change, Row } from '/console/statements.js' */

/** Characters of the other client's value that a conflict shows. */
const CONFLICT_CHARACTERS = 2_000

/** A table without a primary key takes any key. @type {Column} */
const FREE_KEY = { name: '_key', type: 'text', not_null: true, default: 'a new UUID' }

/** Keeps a dialog over an element, and within the window as it grows. @param {HTMLElement} dialog @param {Element} anchor */
function pin(dialog, anchor) {
  const { left, top } = anchor.getBoundingClientRect()
  const observer = new ResizeObserver(() => {
    dialog.style.left = `${Math.max(8, Math.min(left, innerWidth - dialog.offsetWidth - 8))}px`
    dialog.style.top = `${Math.max(8, Math.min(top, innerHeight - dialog.offsetHeight - 8))}px`
  })
  observer.observe(dialog)
  dialog.addEventListener('close', () => observer.disconnect())
  // A click elsewhere closes it, unless that would lose input.
  dialog.setAttribute('closedby', 'any')
  dialog.addEventListener('input', () => dialog.removeAttribute('closedby'))
}

/**
 * @template T
 * @param {{ title: string, kind?: string, anchor?: Element, body: unknown, verb: string, run: () => Promise<T> }} options
 * @returns {Promise<T | undefined>} The result of `run`, once the dialog has closed.
 */
async function openDialog({ title, kind, anchor, body, verb, run }) {
  /** @type {T | undefined} */
  let result
  /** @type {Promise<unknown> | null} */
  let running = null
  const failed = make('div', {})
  const save = () => {
    dialog.ariaBusy = 'true'
    running ??= attempt(failed, async () => {
      result = await run()
      dialog.close()
    }).then(() => {
      running = dialog.ariaBusy = null
      if (!dialog.open && result === undefined) note(failed.textContent, 'bad')
    })
  }
  /** @param {KeyboardEvent} event */
  const onkeydown = event => {
    if (event.key !== 'Enter' || event.shiftKey || event.isComposing || event.target instanceof HTMLButtonElement) return
    event.preventDefault()
    if (!event.repeat) save()
  }
  const close = () => dialog.close()
  /** @type {HTMLDialogElement} */
  const dialog = make('dialog', { class: kind, 'aria-label': title }, make('form', { novalidate: true, onsubmit: submit(save), onkeydown },
    !anchor && make('h2', {}, title), body,
    make('div', { class: 'outcome' }, failed, make('p', { class: 'buttons' }, kind && make('small', {}, 'Shift+Enter: new line'),
      make('button', { type: 'button', onclick: close }, 'Cancel'), make('button', { class: 'strong' }, verb)))))
  document.body.append(dialog)
  if (anchor) pin(dialog, anchor)
  dialog.showModal()
  if (anchor) dialog.querySelector('textarea')?.select()
  addEventListener('hashchange', close)
  await new Promise(resolve => dialog.addEventListener('close', resolve))
  removeEventListener('hashchange', close)
  dialog.remove()
  // Closing does not take back a write that was sent.
  await running
  return result
}

/** @param {Statement} statement */
const write = statement => execute(statement).catch(error => {
  if (error instanceof Refused && error.isDefinite) throw new Error(withoutPosition(error))
  throw new Error(`${error.message}\nThe change may have been applied. Refresh the rows before you repeat it.`)
})

/** @param {Column[]} columns @param {Value[]} values Empty for a new row. */
function rowForm(columns, values) {
  const inputs = columns.map((column, at) => valueInput(column, values[at], `entry-${at}`))
  /** @param {Value[]} expected @returns {Change[]} */
  const changes = expected => columns.flatMap((column, at) => {
    const after = inputs[at].read()
    return after === undefined ? [] : [{ column, before: expected[at], after }]
  })
  return { body: inputs.map(({ element }) => element), changes }
}

/**
 * Edits the current values of a row, or of one cell. Only changed columns are written.
 * @param {Definition} definition
 * @param {string} key
 * @param {{ cell?: { column: Column, element: Element }, signal: AbortSignal }} options
 * @returns {Promise<string>} The key that the row has afterwards.
 */
export async function editRow(definition, key, { cell, signal }) {
  const columns = cell ? [cell.column] : definition.columns
  const read = async () => {
    const [values] = (await execute(selectValues(definition, key, columns), signal)).rows
    if (!values) throw new Error('Another client has deleted this row, or changed its key. Refresh the rows.')
    return values
  }
  const expected = await read()
  const form = rowForm(columns, expected)
  const run = async () => {
    const changes = form.changes(expected)
    if (!changes.length) return key
    const [updated] = (await write(updateRow(definition, key, changes))).rows
    if (updated) {
      note('Row saved.', 'good')
      return updated[0]
    }
    const current = await read()
    const conflicts = changes.map(({ column }) => columns.indexOf(column)).filter(at => current[at] !== expected[at])
    // The next save may replace only the values that this message shows.
    for (const at of conflicts) expected[at] = current[at]
    const lines = conflicts.map(at => `${columns[at].name} is now: ${current[at]?.slice(0, CONFLICT_CHARACTERS) ?? 'NULL'}`)
    throw new Error(['Write conflict: another client changed the row, so nothing was saved.', ...lines, 'Save again to replace that, or cancel.'].join('\n'))
  }
  const frame = cell ? { title: 'Edit cell', kind: 'pinned', anchor: cell.element } : { title: `Edit row of ${definition.table}`, kind: 'drawer' }
  return await openDialog({ ...frame, body: form.body, verb: 'Save', run }) ?? key
}

/** @param {Definition} definition @returns {Promise<Value | undefined>} The key of the new row. */
export function newRow(definition) {
  const { table, key, columns } = definition
  const form = rowForm(key ? columns : [...columns, FREE_KEY], [])
  const run = async () => {
    const { rows } = await write(insertRow(definition, form.changes([])))
    note('Row inserted.', 'good')
    return rows[0][0]
  }
  return openDialog({ title: `New row in ${table}`, kind: 'drawer', body: form.body, verb: 'Insert', run })
}

/** @param {Definition} definition @param {Row[]} rows @returns {Promise<number | undefined>} How many were deleted. */
export function removeRows(definition, rows) {
  const run = async () => {
    const deleted = (await write(deleteRows(definition, rows))).changed ?? 0
    if (deleted === rows.length) note(`${some(deleted, 'row')} deleted.`, 'good')
    else note(`${deleted} of ${some(rows.length, 'row')} deleted. Another client has changed the rest: check and select them again.`, 'bad')
    return deleted
  }
  const body = make('p', {}, 'This cannot be undone. A foreign key with ON DELETE CASCADE also deletes the rows that refer to them.')
  return openDialog({ title: `Delete ${some(rows.length, 'row')} of ${definition.table}`, body, verb: 'Delete', run })
}
