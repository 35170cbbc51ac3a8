// The cells of a wide table, by prefix of the row key and by column.

import { query, tablePath } from '/console/api.js'
import { bytesOf, percent, told } from '/console/bytes.js'
import { attempt, field, input, make, panel, show, submit, table } from '/console/dom.js'
import { page, preview } from '/console/page.js'

/** Cells of a page that are drawn. A row can have millions. */
const CELLS = 2000

/**
 * @typedef {{ column: string, time_us: string, value: string, escaped?: boolean }} Cell
 * @typedef {{ key: string, cells: Cell[], escaped?: boolean }} Row
 */

/**
 * The time of a cell. Writers choose it, so it need not be a date that a browser knows.
 * @param {Cell} cell
 * @returns {string}
 */
const timeOf = cell => new Date(Number(cell.time_us) / 1000).toJSON() ?? cell.time_us

/**
 * @param {Row[]} rows
 * @returns {HTMLElement}
 */
function cellTable(rows) {
  const cells = rows.flatMap(row => row.cells.map(cell => ({ row, cell })))
  return make('div', {}, table('Cells', [
    ['Key', ({ row }) => make('span', { class: 'key' }, told(row, 'key'))],
    ['Column', ({ cell }) => make('span', { class: 'key' }, told(cell, 'column'))],
    ['Value', ({ cell }) => preview(cell), 'main'],
    ['Time', ({ cell }) => timeOf(cell), 'wide'],
  ], cells.slice(0, CELLS)), cells.length > CELLS && make('p', { class: 'quiet' }, 'These rows have more cells. Enter a column or a longer prefix.'))
}

/**
 * @param {HTMLElement} place
 * @param {string} name The table.
 * @param {URLSearchParams} fields
 * @param {HTMLElement} chooser The field in which people choose another table.
 */
export function openCells(place, name, fields, chooser) {
  const prefix = input('prefix', { value: fields.get('prefix') ?? '' })
  const [column, versions] = [input('column', { placeholder: 'family:qualifier' }), input('versions', { value: '1', inputmode: 'numeric' })]
  const rows = make('div', { class: 'waits' })
  /** @param {Record<string, string | number>} more */
  const asked = more => `${tablePath(name)}/rows${query({
    prefix: percent(bytesOf(prefix.value)), column: percent(bytesOf(column.value)), versions: percent(bytesOf(versions.value)), ...more,
  })}`
  /** @param {Row} last */
  const behind = last => ({ from: `${percent(bytesOf(told(last, 'key')))}%00` })
  const begin = () => attempt(rows, () => page(rows, asked, cellTable, { none: 'No cells found.', behind }))
  show(place,
    make('form', { class: 'row', onsubmit: submit(begin) },
      chooser, field('Key prefix', prefix), field('Column', column), field('Versions', versions), make('button', {}, 'Show')),
    panel('Cells', rows))
  begin()
}
