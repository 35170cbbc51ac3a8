// @ts-check
// Chooses the view of a table of rows. With a schema it has three: the grid, its structure, and the stored keys and values.
// An SQL view has only the grid.

import { get, tablePath } from '/console/api.js'
import { describe, describeView } from '/console/catalog.js'
import { field, input, make, panel, quiet, reveal, show, submit } from '/console/dom.js'
import { addressOf, criteriaOf } from '/console/filters.js'
import { Records } from '/console/records.js'
import { openRow } from '/console/row.js'
import { openRows } from '/console/rows.js'
import { searcher } from '/console/search.js'
import { RESERVED } from '/console/statements.js'
import { structureOf } from '/console/structure.js'

/** @import { Definition, Schema } from '/console/catalog.js' */

const VIEWS = { '': 'Grid', structure: 'Structure', raw: 'Keys and values' }

/** @param {string} name @param {string} current @returns {HTMLElement} */
function tabs(name, current) {
  /** The filters in the address survive a visit to another view. @param {MouseEvent} event @param {string} view */
  const keepFields = (event, view) => {
    const fields = new URLSearchParams(location.hash.split('?')[1] ?? { table: name })
    fields.set('view', view)
    if (event.currentTarget instanceof HTMLAnchorElement) event.currentTarget.hash = `#/data?${fields}`
  }
  return make('nav', { class: 'parts', 'aria-label': 'Views' }, Object.entries(VIEWS).map(([view, title]) => make('a', {
    href: addressOf(name, {}, view), 'aria-current': view === current && 'page', onclick: (/** @type {MouseEvent} */ event) => keepFields(event, view),
  }, title)))
}

/** @param {HTMLElement} place @param {Definition} definition @param {URLSearchParams} fields @param {HTMLElement[]} header */
function openGrid(place, definition, fields, header) {
  const criteria = criteriaOf(fields, definition.columns)
  const records = new Records(definition, criteria)
  const prefix = input('prefix', { value: criteria.prefix })
  const hit = make('div', {})
  const closeHit = () => {
    show(hit)
    records.load()
  }
  const search = searcher(definition.table, async key => {
    const row = make('div', {})
    hit.replaceChildren(panel('Row details', row, make('button', { onclick: closeHit }, 'Close details')))
    await openRow(row, definition.table, key)
    reveal(row)
  })
  const begin = () => {
    criteria.prefix = prefix.value
    search.begin(prefix.value)
    records.load(0)
  }
  show(place, make('form', { class: 'row', onsubmit: submit(begin) }, header, field('Key prefix', prefix), make('button', {}, 'Show')), hit, search.place, records.element)
  begin()
  return () => {
    search.rest()
    records.close()
  }
}

/**
 * Loads what a view needs.
 * @param {HTMLElement} place @param {string} name @param {URLSearchParams} fields @param {HTMLElement} chooser
 * @returns {Promise<() => (() => void) | undefined>} Shows the view, and returns what closes it.
 */
async function prepare(place, name, fields, chooser) {
  /** @type {Schema | null} */
  const schema = await get(`${tablePath(name)}/schema`).catch(() => null)
  if (!schema?.columns?.length) return () => openRows(place, name, fields, chooser)
  const openRaw = () => openRows(place, name, fields, [chooser, tabs(name, 'raw')])
  if (fields.get('view') === 'raw') return openRaw
  try {
    const definition = await describe(schema)
    if (fields.get('view') === 'structure') {
      const structure = await structureOf(definition)
      return () => void show(place, make('div', { class: 'row' }, chooser, tabs(name, 'structure')), structure)
    }
    const reserved = schema.columns.find(column => RESERVED.includes(column.name))
    if (reserved) throw new Error(`SQL reserves the name ${reserved.name}: rename that column.`)
    return () => openGrid(place, definition, fields, [chooser, tabs(name, '')])
  } catch (error) {
    return () => {
      const close = openRaw()
      place.firstElementChild?.after(quiet('Only keys and values can be shown. ', /** @type {Error} */ (error).message))
      return close
    }
  }
}

/** @type {typeof prepare} */
async function prepareView(place, name, fields, chooser) {
  const header = () => make('div', { class: 'row' }, chooser)
  try {
    const definition = await describeView(name)
    return () => {
      const records = new Records(definition, { ...criteriaOf(fields, definition.columns), prefix: '' })
      show(place, header(), records.element)
      records.load(0)
      return () => records.close()
    }
  } catch (error) {
    return () => void show(place, header(), make('p', { class: 'failed', role: 'alert' }, /** @type {Error} */ (error).message))
  }
}

/** @type {typeof openTable} */
export const openView = (place, name, fields, chooser) => openTable(place, name, fields, chooser, prepareView)

/** @param {HTMLElement} place @param {string} name @param {URLSearchParams} fields @param {HTMLElement} chooser @returns {() => void} */
export function openTable(place, name, fields, chooser, load = prepare) {
  /** @type {(() => void) | undefined} */
  let close
  let isClosed = false
  /** Each view moves the chooser, which drops its focus. @param {() => void} draw */
  const keepingFocus = draw => {
    const focused = chooser.querySelector(':focus')
    draw()
    if (focused instanceof HTMLElement) focused.focus()
  }
  keepingFocus(() => show(place, make('div', { class: 'row' }, chooser), quiet('Loading…')))
  load(place, name, fields, chooser).then(open => keepingFocus(() => {
    if (!isClosed) close = open()
  }))
  return () => {
    isClosed = true
    close?.()
  }
}
