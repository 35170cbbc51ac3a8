// @ts-check
// Dialogs that edit a cell or a row, insert a row, and delete rows. After an error they stay open with their input.

import { attempt, make, modal, note, problem, show, submit } from '/console/dom.js'
import { valueInput } from '/console/inputs.js'
import { execute, executeWrite, withoutPosition } from '/console/query.js'
import { deleteRows, insertRow, selectValues, updateRow } from '/console/statements.js'
import { cut } from '/console/value.js'
import { some } from '/console/words.js'
import { act, randomId } from '/console/write.js'

/** @import { Column, Definition } from '/console/catalog.js' */
/** @import { Statement, Value } from '/console/query.js' */
/** @import { Change, Row } from '/console/statements.js' */
/** @import { Send } from '/console/write.js' */

/** Characters of the other client's value that a conflict shows at first. */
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
 * What a save does. It gives the result, or calls `conflict` with what to show and with the save that replaces that.
 * @template T
 * @typedef {(send: Send, conflict: (shown: unknown, replace: Save<T>) => undefined) => Promise<T | undefined>} Save
 */

/**
 * @template T
 * @param {{ control: string, title: string, kind?: string, anchor?: Element, body: unknown, verb: string, run: Save<T> }} options
 * @returns {Promise<T | null | undefined>} The result of `run`, once the dialog has closed. Null after an unknown outcome.
 */
async function openDialog({ control, title, kind, anchor, body, verb, run }) {
  /** @type {T | null | undefined} */
  let result
  /** @type {Promise<unknown> | null} */
  let running = null
  /** Names the present input. */
  let entered = randomId()
  const failed = make('div', {})
  /** @param {Save<T>} work @returns {(send: Send) => Promise<void>} */
  const saving = work => async send => {
    dialog.ariaBusy = 'true'
    running ??= attempt(failed, async () => {
      show(failed)
      const done = await work(send, conflict).catch(error => {
        if (error.isUnknown) result = null
        throw error
      })
      if (done === undefined) return
      result = done
      dialog.close()
    })
    await running
    running = dialog.ariaBusy = null
  }
  /** @param {unknown} shown @param {Save<T>} replace @returns {undefined} */
  function conflict(shown, replace) {
    const error = new Error('Write conflict: another client changed the row, so nothing was saved.')
    if (!dialog.open) throw error
    show(failed, problem(error), shown, make('button', { type: 'button', onclick: () => act('grid.replace', entered, saving(replace)) }, 'Replace it'))
  }
  const save = () => act(control, entered, saving(run))
  /** @param {KeyboardEvent} event */
  const onkeydown = event => {
    if (event.key !== 'Enter' || event.shiftKey || event.isComposing || event.target instanceof HTMLButtonElement) return
    event.preventDefault()
    if (!event.repeat) save()
  }
  /** @type {HTMLDialogElement} */
  const dialog = modal({ class: kind, 'aria-label': title }, make('form', { novalidate: true, onsubmit: submit(save), onkeydown, oninput: () => { entered = randomId() } },
    !anchor && make('h2', {}, title), body,
    make('div', { class: 'outcome' }, failed, make('p', { class: 'buttons' }, kind && make('small', {}, 'Shift+Enter: new line'),
      make('button', { type: 'button', onclick: () => dialog.close() }, 'Cancel'), make('button', { class: 'strong' }, verb)))))
  if (anchor) {
    pin(dialog, anchor)
    dialog.querySelector('textarea')?.select()
  }
  await new Promise(resolve => dialog.addEventListener('close', resolve))
  // Closing does not take back a write that was sent.
  await running
  return result
}

/** @param {Send} send @param {Statement} statement */
const write = (send, statement) => executeWrite(send, statement).catch(error => Promise.reject(error.isUnknown ? error : new Error(withoutPosition(error))))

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
  const opened = await read()
  const form = rowForm(columns, opened)
  /** @param {Value[]} expected @returns {Save<string>} */
  const saveOver = expected => async (send, conflict) => {
    const changes = form.changes(expected)
    if (!changes.length) return key
    /** @param {Value[]} values */
    const isMine = values => changes.every(({ column, after }) => values[columns.indexOf(column)] === after)
    // After a lost answer, the row may tell the outcome.
    const [updated] = await write(send, updateRow(definition, key, changes))
      .then(({ rows }) => rows, async error => error.isUnknown && await read().then(isMine, () => false) ? [[key]] : Promise.reject(error))
    const current = updated ? null : await read()
    if (!current || isMine(current)) {
      note('Row saved.', 'good')
      return updated?.[0] ?? key
    }
    const conflicts = changes.map(({ column }) => columns.indexOf(column)).filter(at => current[at] !== expected[at])
    const lines = conflicts.map(at => make('p', { class: 'value', role: 'alert' }, `${columns[at].name} is now: `, cut(current[at] ?? 'NULL', CONFLICT_CHARACTERS)))
    // Replacing covers only the values that are shown.
    return conflict(lines, saveOver(expected.map((value, at) => conflicts.includes(at) ? current[at] : value)))
  }
  const frame = cell ? { title: 'Edit cell', kind: 'pinned', anchor: cell.element } : { title: `Edit row of ${definition.table}`, kind: 'drawer' }
  return await openDialog({ ...frame, control: 'grid.save', body: form.body, verb: 'Save', run: saveOver(opened) }) ?? key
}

/** @param {Definition} definition @returns {Promise<Value | undefined>} The key of the new row. */
export function newRow(definition) {
  const { table, key, columns } = definition
  const form = rowForm(key ? columns : [...columns, FREE_KEY], [])
  /** @type {Save<Value>} */
  const run = async send => {
    const { rows } = await write(send, insertRow(definition, form.changes([])))
    note('Row inserted.', 'good')
    return rows[0][0]
  }
  return openDialog({ control: 'grid.insert', title: `New row in ${table}`, kind: 'drawer', body: form.body, verb: 'Insert', run })
}

/** @param {Definition} definition @param {Row[]} rows @returns {Promise<number | null | undefined>} How many were deleted. */
export function removeRows(definition, rows) {
  /** @type {Save<number>} */
  const run = async send => {
    const deleted = (await write(send, deleteRows(definition, rows))).changed ?? 0
    if (deleted === rows.length) note(`${some(deleted, 'row')} deleted.`, 'good')
    else note(`${deleted} of ${some(rows.length, 'row')} deleted. Another client has changed the rest: check and select them again.`, 'bad')
    return deleted
  }
  const body = make('p', {}, 'This cannot be undone. A foreign key with ON DELETE CASCADE also deletes the rows that refer to them.')
  return openDialog({ control: 'grid.delete', title: `Delete ${some(rows.length, 'row')} of ${definition.table}`, body, verb: 'Delete', run })
}
