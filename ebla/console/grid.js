// @ts-check
// Draws rows as an ARIA grid: one tab stop, and arrow keys between the cells. It sends no requests.

import { shown } from '/console/bytes.js'
import { make } from '/console/dom.js'
import { addressOf } from '/console/filters.js'
import { isNumeric } from '/console/query.js'
import { PREVIEW_CHARACTERS } from '/console/statements.js'

/** @import { Column, Definition } from '/console/catalog.js' */
/** @import { Value } from '/console/query.js' */
/** @import { Criteria, Row } from '/console/statements.js' */

/**
 * @typedef {object} Actions
 * @property {(column: string) => void} sort
 * @property {(row: Row, cell?: { column: Column, element: Element }) => void} edit
 * @property {(rows: Row[]) => void} select
 */

/** Rows and columns that a key moves by. @type {Record<string, [number, number] | undefined>} */
const MOVES = {
  ArrowUp: [-1, 0], ArrowDown: [1, 0], ArrowLeft: [0, -1], ArrowRight: [0, 1],
  PageUp: [-15, 0], PageDown: [15, 0], Home: [0, -Infinity], End: [0, Infinity],
}

/** @param {Row} row */
const keyOf = ({ key }) => shown(Uint8Array.from(key.slice(2).match(/../g) ?? [], digits => parseInt(digits, 16)))

/** @param {string} value */
const isCut = value => [...value.slice(0, 2 * PREVIEW_CHARACTERS + 2)].length > PREVIEW_CHARACTERS

/** @param {Column} column @param {Value} value */
function content({ parent }, value) {
  if (value === null) return make('i', { class: 'soft' }, 'NULL')
  const line = value.replace(/\r?\n/g, '↵')
  if (isCut(value)) return `${[...line.slice(0, 2 * PREVIEW_CHARACTERS)].slice(0, PREVIEW_CHARACTERS).join('')}…`
  if (!parent) return line
  const href = addressOf(parent.table, { filters: [[parent.column, '=', value]] })
  return [line, make('a', { href, tabindex: -1, class: 'parent', 'aria-label': `Open in ${parent.table}`, title: `Open in ${parent.table}` })]
}

export class Grid {
  /** @type {HTMLTableElement} */
  #table = make('table', { role: 'grid', 'aria-label': 'Rows' })
  /** @type {HTMLElement} */
  element = make('div', { class: 'sheet waits' })
  /** @type {Row[]} */
  #rows = []
  /** The row and column of the tab stop. */
  #position = [0, 0]
  #definition
  #actions

  /** @param {Definition} definition @param {Actions} actions */
  constructor(definition, actions) {
    this.#definition = definition
    this.#actions = actions
    if (definition.isView) this.#table.ariaReadOnly = 'true'
    this.#table.addEventListener('keydown', event => this.#press(event))
    this.#table.addEventListener('change', ({ target }) => this.#select(target))
    this.#table.addEventListener('dblclick', () => this.#edit())
    this.#table.addEventListener('focusin', ({ target }) => {
      const cell = /** @type {HTMLTableCellElement} */ (/** @type {Element} */ (target).closest('td, th'))
      this.#moveTo(cell.closest('tr')?.rowIndex ?? 0, cell.cellIndex)
    })
  }

  /** Clears the selection, and keeps the position of the focus. @param {Row[]} rows @param {Criteria} criteria */
  show(rows, criteria) {
    const hadFocus = this.#table.contains(document.activeElement)
    this.#rows = rows
    this.#table.replaceChildren(make('thead', {}, this.#header(criteria)), make('tbody', {}, rows.map((row, at) => this.#line(row, at + 1))))
    if (!this.#table.parentNode) this.element.append(this.#table)
    const cell = this.#moveTo(this.#position[0], this.#position[1])
    if (hadFocus) cell.focus({ preventScroll: true })
    this.#actions.select([])
  }

  /** @param {Criteria} criteria */
  #header({ sort, isDescending }) {
    const order = isDescending ? 'descending' : 'ascending'
    const isTable = !this.#definition.isView
    return make('tr', {},
      isTable && make('th', { tabindex: -1, class: 'control' }, make('input', { type: 'checkbox', tabindex: -1, 'aria-label': 'Select all rows' }), make('span', { class: 'unseen' }, 'Selected')),
      isTable && make('th', { tabindex: -1, class: 'control' }, this.#definition.key ? make('span', { class: 'unseen' }, 'Actions') : 'Key'),
      this.#definition.columns.map(({ name, type, isKey, isGenerated }) =>
        make('th', { tabindex: -1, class: isNumeric(type) && 'number', 'aria-sort': name === sort && order },
          make('button', { tabindex: -1, onclick: () => this.#actions.sort(name) }, make('b', {}, name), ' ', make('small', {}, type, isKey && ' · key', isGenerated && ' · generated')))))
  }

  /** @param {Row} row @param {number} number */
  #line(row, number) {
    const cells = this.#definition.columns.map((column, at) =>
      make('td', { tabindex: -1, class: isNumeric(column.type) && 'number', 'aria-readonly': column.isGenerated && 'true' }, content(column, row.values[at])))
    if (this.#definition.isView) return make('tr', {}, cells)
    const label = this.#definition.key ? ['Edit', make('span', { class: 'unseen' }, ` row ${number}`)] : make('span', { class: 'key' }, keyOf(row) || '(empty)')
    return make('tr', {},
      make('td', { tabindex: -1 }, make('input', { type: 'checkbox', tabindex: -1, 'aria-label': `Select row ${number}` })),
      make('td', { tabindex: -1 }, make('button', { class: 'link', tabindex: -1, onclick: () => this.#actions.edit(row) }, label)),
      cells)
  }

  /** Makes the nearest cell the tab stop. @param {number} row @param {number} column */
  #moveTo(row, column) {
    const { rows } = this.#table
    this.#position = [Math.max(0, Math.min(row, rows.length - 1)), Math.max(0, Math.min(column, rows[0].cells.length - 1))]
    this.#table.querySelector('[tabindex="0"]')?.setAttribute('tabindex', '-1')
    this.#cell.tabIndex = 0
    return this.#cell
  }

  get #cell() {
    return this.#table.rows[this.#position[0]].cells[this.#position[1]]
  }

  /** @returns {boolean} False if the current cell holds no value. */
  #edit() {
    const [row, column] = [this.#rows[this.#position[0] - 1], this.#definition.columns[this.#position[1] - (this.#definition.isView ? 0 : 2)]]
    if (row && column) this.#actions.edit(row, { column, element: this.#cell })
    return Boolean(row && column)
  }

  /** @param {KeyboardEvent} event */
  #press(event) {
    const move = MOVES[event.key]
    if (event.altKey || event.ctrlKey || event.metaKey || !(move || event.key === 'Enter' || event.key === ' ')) return
    event.preventDefault()
    if (move) {
      this.#moveTo(this.#position[0] + move[0], this.#position[1] + move[1]).focus({ preventScroll: true })
      this.#cell.scrollIntoView({ block: 'nearest', inline: 'nearest' })
    } else if (event.key === ' ' || !this.#edit()) {
      const control = this.#cell.querySelector('a, button, input')
      if (control instanceof HTMLElement) control.click()
    }
  }

  /** @param {EventTarget | null} changed */
  #select(changed) {
    const [all, ...boxes] = Array.from(this.#table.querySelectorAll('input'))
    if (changed === all) for (const box of boxes) box.checked = all.checked
    const selected = this.#rows.filter((_, at) => boxes[at].checked)
    all.checked = selected.length > 0
    all.indeterminate = all.checked && selected.length < boxes.length
    this.#actions.select(selected)
  }
}
