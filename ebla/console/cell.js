// @ts-check
// A form that sets, increments and deletes the cells of a wide row.

import { get, query, tablePath } from '/console/api.js'
import { bytesOf, percent, told } from '/console/bytes.js'
import { confirmAction } from '/console/dialog.js'
import { attempt, field, input, make, note, panel, problem, reveal, show, submit } from '/console/dom.js'
import { cut } from '/console/value.js'
import { act } from '/console/write.js'

/** @import { Send } from '/console/write.js' */

const CONFLICT = 'Write conflict: another client has written here, so nothing was changed.'
const TOO_LARGE = 'This value is too large for the editor. Use `ebla set`.'

/** Characters of the other client's value that a conflict shows at first. */
const CONFLICT_CHARACTERS = 500

/** Longest value that the form takes from a cell, in characters. */
const EDITED = 200_000

/**
 * @typedef {{ column: string, time_us: string, value: string, escaped?: boolean }} Cell
 * @typedef {{ key: string, cells: Cell[], escaped?: boolean }} Row
 */

/** An input would drop the line ends of a key or a column. @param {string} text */
const oneLine = text => text.replaceAll('\n', '\\x0a')

/** @param {Cell | null} one @param {Cell | null} other */
const isSame = (one, other) => one && other ? one.time_us === other.time_us && told(one, 'value') === told(other, 'value') : one === other

/** @param {{ reason: string }} error */
const orAbsent = error => error.reason === 'KEY_NOT_FOUND' ? null : Promise.reject(error)

/** The newest cell of a column. @param {string} path @returns {Promise<Cell | null>} */
const newestOf = path => get(`${path}&versions=1`).then(row => row.cells[0], orAbsent)

/**
 * Writes to a column if its newest cell is still the expected one. Gives false for a conflict.
 * @param {Send} send @param {string} path @param {Cell | null} expected @param {import('/console/write.js').Write} write @param {string} [more]
 */
async function writeIf(send, path, expected, write, more = '') {
  // The server compares only the times.
  if (!isSame(await newestOf(path), expected)) return false
  return send(`${path}${more}&if_time_us=${expected?.time_us ?? 'none'}`, write).then(() => true, error => error.status === 412 ? false : Promise.reject(error))
}

/** @param {string} name The table. @returns {{ place: HTMLElement, fill: (row: Row, cell: Cell) => void }} */
export function cellEditor(name) {
  const [key, column] = [input('cell-key'), input('cell-column', { placeholder: 'family:qualifier' })]
  const time = input('cell-time', { inputmode: 'numeric', placeholder: 'now' })
  const [value, failed] = [make('textarea', { id: 'cell-value', rows: 4, spellcheck: 'false' }), make('div', {})]
  /** The address of the column that the form was filled from, and its newest cell then. @type {{ path: string, cell: Cell | null }} */
  let seen = { path: '', cell: null }

  /** The address of the row. @param {Record<string, string>} fields @param {string} [action] */
  const address = (fields, action = '') => {
    if (!key.value) throw new Error('Enter a row key.')
    const encoded = Object.entries({ key: key.value, ...fields }).map(([name, text]) => [name, percent(bytesOf(text))])
    return `${tablePath(name)}/rows/-${action}${query(Object.fromEntries(encoded))}`
  }
  const inColumn = (action = '') => {
    if (!column.value.includes(':')) throw new Error('Enter a column as family:qualifier.')
    return address({ column: column.value }, action)
  }
  const atTime = () => time.value.trim() && `&time_us=${encodeURIComponent(time.value.trim())}`
  const entered = () => [name, key.value, column.value, time.value, value.value]
  /** @param {() => unknown} work */
  const run = work => {
    show(failed)
    return attempt(failed, work)
  }

  /** @param {Send} send @param {typeof seen} known */
  const store = (send, known) => run(async () => {
    const [path, body] = [inColumn(), bytesOf(value.value)]
    const expected = known.path === path ? known.cell : null
    /** @param {Cell | null} cell */
    const isMine = cell => cell !== null && indexedDB.cmp(bytesOf(told(cell, 'value')), body) === 0
    if (value.disabled) throw new Error(TOO_LARGE)
    if (isMine(expected) && !atTime()) return note('Nothing was changed.')
    // After a lost answer, the cell tells the outcome.
    const isSaved = await writeIf(send, path, expected, { method: 'PUT', body }, atTime())
      .catch(async error => error.isUnknown && isMine(await newestOf(path).catch(() => null)) ? true : Promise.reject(error))
    const cell = await newestOf(path).catch(error => isSaved ? undefined : Promise.reject(error))
    if (isSaved) {
      if (cell && isMine(cell)) seen = { path, cell }
      return note(cell && !isMine(cell) ? 'Cell saved. A cell with a later time hides it.' : 'Cell saved.', 'good')
    }
    const replace = () => act('cell.replace', entered(), send => store(send, { path, cell: cell ?? null }))
    show(failed, problem(new Error(`${CONFLICT} Current value:`)), make('p', { class: 'value' }, cell ? cut(told(cell, 'value'), CONFLICT_CHARACTERS) : '(deleted)'),
      make('button', { type: 'button', onclick: replace }, 'Replace it'))
  })
  const save = () => act('cell.save', entered(), send => store(send, seen))
  const add = () => act('cell.add', entered(), send => run(async () => {
    const { counter } = await send(inColumn(':add') + atTime(), { body: value.value.trim() })
    note(counter === undefined ? 'Number added.' : `The cell is now ${counter}.`, 'good')
  }))

  /** @param {{ control: string, part: string, what: string }} names @param {(send: Send) => Promise<boolean>} remove */
  const confirm = ({ control, part, what }, remove) => confirmAction({
    control,
    title: `Delete ${part.toLowerCase()}`,
    intro: [`All versions of ${what} in the row `, make('span', { class: 'key' }, key.value), ' will be deleted.'],
    verb: 'Delete',
    run: async (/** @type {Send} */ send) => {
      if (!await remove(send)) throw new Error(CONFLICT)
      seen = { path: '', cell: null }
      return `${part} deleted.`
    },
  })
  const removeColumn = () => run(async () => {
    const path = inColumn()
    const expected = seen.path === path ? seen.cell : await newestOf(path)
    confirm({ control: 'cell.delete-column', part: 'Column', what: column.value }, send => writeIf(send, path, expected, { method: 'DELETE' }))
  })
  const removeRow = () => run(async () => {
    const path = address({})
    // A row that is too large for one answer is not compared.
    const cells = () => get(`${path}&versions=1`).then(JSON.stringify, error => error.status === 400 ? '' : orAbsent(error))
    const expected = await cells()
    confirm({ control: 'cell.delete-row', part: 'Row', what: 'all columns' },
      async send => await cells() === expected && send(path, { method: 'DELETE', isIdempotent: true }).then(() => true))
  })

  /** @param {string} label @param {() => unknown} onclick */
  const button = (label, onclick) => make('button', { type: 'button', onclick }, label)
  const form = make('form', { class: 'stack', onsubmit: submit(save) },
    field('Row key', key), field('Column of the cell', column),
    field('Time', time, 'Microseconds since 1970. An aggregate needs one.'),
    field('Value', value, 'Write a non-printable byte as \\xNN, and a backslash as \\x5c. To add, enter a whole number.'), failed,
    make('p', { class: 'buttons' }, make('button', { class: 'strong' }, 'Save'), button('Add', add), button('Delete column', removeColumn), button('Delete row', removeRow)))
  for (const each of [key, column]) each.addEventListener('input', () => { value.disabled = false })

  /** @param {Row} row @param {Cell} cell */
  const fill = (row, cell) => {
    key.value = oneLine(told(row, 'key'))
    column.value = oneLine(told(cell, 'column'))
    value.disabled = cell.value.length > EDITED
    value.value = value.disabled ? '' : told(cell, 'value')
    time.value = ''
    seen = { path: inColumn(), cell: row.cells.find(each => each.column === cell.column) ?? cell }
    show(failed, value.disabled && problem(new Error(TOO_LARGE)))
    reveal(form)
  }
  return { place: panel('Edit a cell', form), fill }
}
