// @ts-check
// The rows of a table with a schema: loads pages into the grid, and connects it to the filters and editors.

import { attempt, make, note, show } from '/console/dom.js'
import { editRow, newRow, removeRows } from '/console/editor.js'
import { addressOf, filterBar } from '/console/filters.js'
import { Grid } from '/console/grid.js'
import { execute, withoutPosition } from '/console/query.js'
import { COUNTED_ROWS_MAX, countRows, rowOf, selectPage, selectRow, selectValues } from '/console/statements.js'
import { showWhole } from '/console/value.js'
import { clock, count, some } from '/console/words.js'

/** @import { Column, Definition } from '/console/catalog.js' */
/** @import { Criteria, Row } from '/console/statements.js' */

/** A table with many columns has shorter pages. */
const [PAGE_ROWS_MAX, PAGE_CELLS_MAX] = [100, 10_000]

/** The total is left out if counting takes longer. */
const COUNT_TIMEOUT = '10s'

export class Records {
  /** @type {Row[]} */
  #rows = []
  /** @type {Row[]} */
  #selected = []
  #page = 0
  /** The last row of each page so far. @type {Row[]} */
  #ends = []
  #isEditing = false
  #loading = new AbortController()
  #messages = make('div', {})
  #range = make('span', { role: 'status' })
  #age = make('small', {})
  #previous = make('button', { disabled: true, onclick: () => this.load(Math.max(0, this.#page - 1)) }, 'Previous page')
  #next = make('button', { disabled: true, onclick: () => this.load(Math.min(this.#ends.length, this.#page + 1)) }, 'Next page')
  #delete = make('button', { hidden: true, onclick: () => this.#remove() })
  #definition
  #criteria
  #pageRows
  #grid

  /** @param {Definition} definition @param {Criteria} criteria Changed in place. */
  constructor(definition, criteria) {
    this.#definition = definition
    this.#criteria = criteria
    this.#pageRows = Math.min(PAGE_ROWS_MAX, Math.ceil(PAGE_CELLS_MAX / definition.columns.length))
    this.#grid = new Grid(definition, { sort: name => this.#sort(name), edit: (row, cell) => this.#edit(row, cell), select: rows => this.#select(rows) })
    const filters = filterBar(definition.columns, criteria.filters, () => this.load(0))
    /** @type {HTMLElement} */
    this.element = make('section', { class: 'panel records' }, make('h2', { class: 'unseen' }, 'Rows'),
      make('div', { class: 'toolbar' }, filters.form, make('div', { class: 'buttons' }, this.#delete,
        make('button', { onclick: () => this.load() }, 'Refresh'),
        !definition.isView && make('button', { class: 'strong', onclick: () => this.#insert() }, 'New row'))),
      filters.list, this.#messages, this.#grid.element,
      make('div', { class: 'toolbar pager' }, make('div', { class: 'buttons' }, this.#previous, this.#next, this.#range, this.#age),
        make('small', { class: 'wide' }, definition.isView ? 'A view is read-only. Double-click a cell to see all of it.' : 'Double-click a cell or press Enter to edit it.')))
  }

  close() {
    this.#loading.abort()
  }

  /** @param {number} [page] Without it, the same page is read again. */
  async load(page) {
    this.#loading.abort()
    this.#loading = new AbortController()
    const { signal } = this.#loading
    history.replaceState(null, '', addressOf(this.#definition.table, this.#criteria))
    this.#page = page ?? this.#page
    this.#ends.length = this.#page
    this.#grid.element.ariaBusy = 'true'
    await attempt(this.#messages, () => this.#fetch(signal).catch(error => {
      if (signal.aborted) return
      this.#showPage([])
      show(this.#range)
      show(this.#age)
      throw new Error(error.status === 403 && !this.#definition.isView ? `${error.message}. If the token is limited to a key prefix, enter it above.` : withoutPosition(error))
    }))
    if (page !== undefined) this.#grid.element.scrollTop = 0
  }

  /** @param {AbortSignal} signal @returns {Promise<void>} */
  async #fetch(signal) {
    const offset = this.#page * this.#pageRows
    const { rows, stats } = await execute(selectPage(this.#definition, this.#criteria, { after: this.#ends[this.#page - 1], offset, limit: this.#pageRows + 1 }), signal)
    if (!rows.length && offset > 0) return this.load(this.#page - 1)
    this.#showPage(rows.map(rowOf))
    this.#ends.push(...this.#rows.slice(-1))
    show(this.#age, `As of ${clock(Date.now(), 1)}.`)
    show(this.#messages, stats.misfits > 0 && make('p', { class: 'hint warn' }, 'Some stored values do not fit their columns, and are shown as NULL.'))
    const end = offset + this.#rows.length
    const range = `${count(offset + 1)}–${count(end)}`
    if (rows.length <= this.#pageRows) return show(this.#range, end ? `${range} of ${some(end, 'row')}` : 'No rows found.')
    show(this.#range, range)
    execute({ ...countRows(this.#definition, this.#criteria), timeout: COUNT_TIMEOUT }, signal).then(result => {
      const total = Number(result.rows[0][0])
      show(this.#range, `${range} of ${total > COUNTED_ROWS_MAX ? `more than ${count(COUNTED_ROWS_MAX)}` : count(total)} rows`)
    }, () => {})
  }

  /** @param {Row[]} rows With the first row of the next page, if there is one. */
  #showPage(rows) {
    this.#previous.disabled = this.#page === 0
    this.#next.disabled = rows.length <= this.#pageRows
    this.#grid.element.ariaBusy = null
    this.#show(rows.slice(0, this.#pageRows))
  }

  /** @param {Row[]} rows */
  #show(rows) {
    this.#rows = rows
    this.#grid.show(rows, this.#criteria)
  }

  /** Cycles through ascending, descending and key order. @param {string} name */
  #sort(name) {
    const { sort, isDescending } = this.#criteria
    this.#criteria.sort = sort === name && isDescending ? '' : name
    this.#criteria.isDescending = sort === name && !isDescending
    this.load(0)
  }

  /** @param {Row[]} rows */
  #select(rows) {
    this.#selected = rows
    this.#delete.hidden = !rows.length
    show(this.#delete, `Delete ${some(rows.length, 'row')}`)
  }

  /** @param {string} key */
  async #read(key) {
    return (await execute(selectRow(this.#definition, key))).rows.map(rowOf)
  }

  /** Shows all of a value that cannot be edited. @param {Row} row @param {Column} column */
  async #open(row, column) {
    const { isView, columns } = this.#definition
    if (!isView) note(`The column ${column.name} is generated, so it cannot be edited.`)
    const value = isView ? row.values[columns.indexOf(column)] : (await execute(selectValues(this.#definition, row.key, [column]))).rows[0]?.[0]
    if (value) showWhole(value)
  }

  /** The row keeps its place, whatever the order and the filters. @param {Row} row @param {{ column: Column, element: Element }} [cell] */
  async #edit(row, cell) {
    if (cell && (this.#definition.isView || cell.column.isGenerated)) return this.#open(row, cell.column)
    if (this.#isEditing) return
    this.#isEditing = true
    const { signal } = this.#loading
    const key = await editRow(this.#definition, row.key, { cell, signal }).catch(error => {
      if (!signal.aborted) note(error.message, 'bad')
    })
    this.#isEditing = false
    if (!key) return
    const current = await this.#read(key)
    if (current[0]?.version !== row.version) this.#show(this.#rows.flatMap(each => each.key === row.key ? current : each))
  }

  /** The new row is shown first, so that its defaults can be seen. */
  async #insert() {
    const key = await newRow(this.#definition)
    if (key === undefined || !this.element.isConnected) return
    if (key === null) return this.load(0)
    const [inserted] = await Promise.all([this.#read(key), this.load(0)])
    this.#show([...inserted, ...this.#rows.filter(row => row.key !== key)])
  }

  async #remove() {
    if (await removeRows(this.#definition, this.#selected) !== undefined && this.element.isConnected) await this.load()
  }
}
