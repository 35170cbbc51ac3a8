// @ts-check
// The filters and the order of the grid. They are kept in the address, so a reload or a link shows the same rows.

import { choice, input, make, note, submit } from '/console/dom.js'
import { OPERATORS } from '/console/statements.js'

/** @import { Column } from '/console/catalog.js' */
/** @import { Criteria, Filter } from '/console/statements.js' */

/** @param {string} table @param {Partial<Criteria>} criteria @param {string} [view] */
export function addressOf(table, { prefix = '', filters = [], sort = '', isDescending }, view = '') {
  const fields = Object.entries({ table, view, prefix, sort, order: isDescending ? 'desc' : '' }).filter(([, value]) => value)
  const conditions = filters.flatMap(([column, operator, value]) => Object.entries({ column, operator, value }))
  return `#/data?${new URLSearchParams([...fields, ...conditions])}`
}

/** An old link can name a column that is gone. @param {URLSearchParams} fields @param {Column[]} columns @returns {Criteria} */
export function criteriaOf(fields, columns) {
  const names = columns.map(({ name }) => name)
  /** @type {Filter[]} */
  const given = fields.getAll('column').map((name, at) => [name, fields.getAll('operator')[at], fields.getAll('value')[at] ?? ''])
  const filters = given.filter(([name, operator]) => names.includes(name) && Object.hasOwn(OPERATORS, operator))
  if (filters.length < given.length) note('A filter was removed, because its column or operator does not exist.')
  const sort = names.find(name => name === fields.get('sort')) ?? ''
  return { prefix: fields.get('prefix') ?? '', filters, sort, isDescending: sort !== '' && fields.get('order') === 'desc' }
}

/** @param {string} operator */
const takesValue = operator => !operator.endsWith('NULL')

/**
 * A form that adds to `filters`, and a list of buttons that remove from it.
 * @param {Column[]} columns @param {Filter[]} filters @param {() => void} changed @returns {{ form: HTMLElement, list: HTMLElement }}
 */
export function filterBar(columns, filters, changed) {
  const column = choice('filter-column', columns.map(({ name }) => name))
  const value = input('filter-value', { placeholder: 'Value' })
  const operator = choice('filter-operator', Object.keys(OPERATORS), '=', () => value.toggleAttribute('disabled', !takesValue(operator.value)))
  const list = make('div', { class: 'facet' })

  /** @param {Filter} filter @param {number} at @returns {HTMLElement} */
  function chip([name, test, operand], at) {
    const text = takesValue(test) ? `${name} ${test} ${operand || "''"}` : `${name} ${test}`
    const onclick = () => {
      filters.splice(at, 1)
      column.focus()
      apply()
    }
    return make('button', { 'aria-label': `Remove filter ${text}`, onclick }, text, make('small', {}, '×'))
  }

  function apply() {
    list.replaceChildren(...filters.map(chip))
    changed()
  }

  function add() {
    filters.push([column.value, operator.value, value.value])
    value.value = ''
    apply()
  }

  list.append(...filters.map(chip))
  for (const [label, control] of Object.entries({ Column: column, Operator: operator, Value: value })) control.ariaLabel = label
  const form = make('form', { class: 'row filter', onsubmit: submit(add) }, column, operator, value, make('button', {}, 'Add filter'))
  return { form, list }
}
