// @ts-check
// A form that sets, increments and deletes the cells of a wide row.

import { ask, query, tablePath } from '/console/api.js'
import { bytesOf, percent, told } from '/console/bytes.js'
import { giveOrder } from '/console/dialog.js'
import { attempt, field, input, make, note, panel, reveal, show, submit } from '/console/dom.js'

/** Longest value that the form takes from a cell, in characters. */
const EDITED = 200_000

/**
 * @typedef {{ column: string, time_us: string, value: string, escaped?: boolean }} Cell
 * @typedef {{ key: string, cells: Cell[], escaped?: boolean }} Row
 */

/** An input would drop the line ends of a key or a column. @param {string} text */
const oneLine = text => text.replaceAll('\n', '\\x0a')

/**
 * @param {string} name The table.
 * @param {() => unknown} changed Called after each write.
 * @returns {{ place: HTMLElement, fill: (row: Row, cell: Cell) => void }}
 */
export function cellEditor(name, changed) {
  const [key, column] = [input('cell-key'), input('cell-column', { placeholder: 'family:qualifier' })]
  const time = input('cell-time', { inputmode: 'numeric', placeholder: 'now' })
  const [value, failed] = [make('textarea', { id: 'cell-value', rows: 4, spellcheck: 'false' }), make('div', {})]

  /** The address of the row. @param {Record<string, string>} fields @param {string} [action] */
  const address = (fields, action = '') => {
    if (!key.value) throw new Error('Enter a row key.')
    const encoded = Object.entries({ key: key.value, ...fields }).map(([name, text]) => [name, percent(bytesOf(text))])
    return `${tablePath(name)}/rows/-${action}${query(Object.fromEntries(encoded))}`
  }
  const inColumn = () => {
    if (!column.value) throw new Error('Enter a column as family:qualifier.')
    return { column: column.value }
  }
  /** @param {string} method @param {string} action @param {BodyInit} body */
  const write = async (method, action, body) => {
    const path = address({ ...inColumn(), time_us: time.value.trim() }, action)
    const response = await ask(path, { method, body, headers: { 'content-type': 'application/json' } })
    changed()
    return response.json()
  }
  const save = async () => {
    await write('PUT', '', bytesOf(value.value))
    note('Cell saved.', 'good')
  }
  const add = async () => {
    const { counter } = await write('POST', ':add', value.value.trim())
    note(counter === undefined ? 'Number added.' : `The cell is now ${counter}.`, 'good')
  }
  /** @param {'Column' | 'Row'} part @param {string} path @param {string} columns */
  const remove = (part, path, columns) => giveOrder({
    title: `Delete ${part.toLowerCase()}`,
    intro: make('span', { class: 'key' }, key.value),
    verb: 'Delete',
    check: () => `All versions of ${columns} will be deleted.`,
    run: async () => {
      await ask(path, { method: 'DELETE' })
      changed()
      return `${part} deleted.`
    },
  })

  /** @param {() => unknown} work */
  const run = work => {
    show(failed)
    return attempt(failed, work)
  }
  /** @param {string} label @param {() => unknown} work */
  const button = (label, work) => make('button', { type: 'button', onclick: () => run(work) }, label)
  const form = make('form', { class: 'stack', onsubmit: submit(() => run(save)) },
    field('Row key', key), field('Column of the cell', column),
    field('Time', time, 'Microseconds since 1970. An aggregate needs one.'),
    field('Value', value, 'Write a non-printable byte as \\xNN, and a backslash as \\x5c. To add, enter a whole number.'), failed,
    make('p', { class: 'buttons' }, make('button', { class: 'strong' }, 'Save'), button('Add', add),
      button('Delete column', () => remove('Column', address(inColumn()), column.value)),
      button('Delete row', () => remove('Row', address({}), 'all columns'))))

  /** @param {Row} row @param {Cell} cell */
  const fill = (row, cell) => {
    const fits = cell.value.length <= EDITED
    if (!fits) note('This value is too large for the editor. Use `ebla set`.')
    key.value = oneLine(told(row, 'key'))
    column.value = oneLine(told(cell, 'column'))
    value.value = fits ? told(cell, 'value') : ''
    time.value = ''
    show(failed)
    reveal(form)
  }
  return { place: panel('Edit a cell', form), fill }
}
