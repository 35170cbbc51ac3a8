// @ts-check
// The cells of a wide table, by prefix of the row key and by column, and changes as they happen.

import { query, tablePath } from '/console/api.js'
import { bytesOf, percent, told } from '/console/bytes.js'
import { cellEditor } from '/console/cell.js'
import { attempt, field, input, make, panel, show, submit, table } from '/console/dom.js'
import { follower } from '/console/follow.js'
import { afterKey, page, preview } from '/console/page.js'

/** Columns that are named of one change. */
const CHANGED_COLUMNS = 5

/**
 * @typedef {import('/console/cell.js').Cell} Cell
 * @typedef {import('/console/cell.js').Row} Row
 * @typedef {{ type: string, key?: string, cells?: Cell[], deleted?: { column: string }[] }} Change
 */

/**
 * The time of a cell. Writers choose it, so it need not be a date that a browser knows.
 * @param {Cell} cell
 * @returns {string}
 */
const timeOf = cell => new Date(Number(cell.time_us) / 1000).toJSON()?.replace('Z', `${cell.time_us.padStart(3, '0').slice(-3).replace('000', '')}Z`) ?? cell.time_us

/** Eight bytes that begin with 00 or FF are probably a counter. @param {Cell} cell */
function asNumber(cell) {
  const bytes = cell.value.length <= 32 ? bytesOf(told(cell, 'value')) : new Uint8Array()
  const isNumber = bytes.length === 8 && [0, 0xff].includes(bytes[0])
  return isNumber && make('p', { class: 'quiet' }, `${new DataView(bytes.buffer).getBigInt64(0)} as a number`)
}

/** @param {Change} change */
function changeItem(change) {
  const columns = [
    ...(change.deleted ?? []).map(deleted => `${told(deleted, 'column')} (deleted)`),
    ...(change.cells ?? []).map(cell => told(cell, 'column')),
  ]
  return change.type !== 'resolved' && [
    make('b', {}, change.type.replace('_', ' ')), ' ', make('span', { class: 'key' }, told(change, 'key' in change ? 'key' : 'from')), ' ',
    make('span', { class: 'value' }, columns.slice(0, CHANGED_COLUMNS).join(', '), columns.length > CHANGED_COLUMNS && ', …')]
}

/**
 * @param {Row[]} rows
 * @param {(row: Row, cell: Cell) => void} choose
 * @returns {HTMLElement}
 */
function cellTable(rows, choose) {
  const cells = rows.flatMap(row => row.cells.map(cell => ({ row, cell })))
  /** @type {[string, (each: { row: Row, cell: Cell }) => unknown, string?][]} */
  const columns = [
    ['Key', ({ row }) => make('span', { class: 'key' }, told(row, 'key'))],
    ['Column', ({ row, cell }) => make('button', { class: 'link key', onclick: () => choose(row, cell) }, told(cell, 'column'))],
    ['Value', ({ cell }) => [preview(cell), asNumber(cell)], 'main'],
    ['Time', ({ cell }) => timeOf(cell), 'wide'],
  ]
  return table('Cells', columns, cells)
}

/**
 * @param {HTMLElement} place
 * @param {string} name The table.
 * @param {URLSearchParams} fields
 * @param {HTMLElement} chooser The field in which people choose another table.
 * @returns {() => void} Stops following changes.
 */
export function openCells(place, name, fields, chooser) {
  const prefix = input('prefix', { value: fields.get('prefix') ?? '' })
  const [column, versions] = [input('column', { placeholder: 'family:qualifier' }), input('versions', { value: '1', inputmode: 'numeric' })]
  const rows = make('div', { class: 'waits' })
  const changes = follower(() => `${tablePath(name)}/watch${query({ prefix: percent(bytesOf(prefix.value)) })}`, changeItem)
  const editor = cellEditor(name)
  /** @param {Row[]} found */
  const drawn = found => cellTable(found, editor.fill)
  const begin = () => attempt(rows, () => {
    changes.rest()
    const wanted = { prefix: percent(bytesOf(prefix.value)), column: percent(bytesOf(column.value)), versions: percent(bytesOf(versions.value)) }
    return page(rows, (/** @type {object} */ more) => `${tablePath(name)}/rows${query({ ...wanted, ...more })}`, drawn, { none: 'No cells found.', behind: afterKey })
  })
  show(place,
    make('form', { class: 'row', onsubmit: submit(begin) },
      chooser, field('Key prefix', prefix), field('Column', column), field('Versions', versions), make('button', {}, 'Show'), changes.button),
    make('div', { class: 'two' }, make('div', { class: 'stack' }, changes.place, panel('Cells', rows)),
      make('div', { class: 'stack beside' }, editor.place)))
  begin()
  return changes.rest
}
