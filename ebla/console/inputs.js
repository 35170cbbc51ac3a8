// @ts-check
// The input for the value of one column. It tells NULL, the default and empty text apart.

import { prettyJson } from '/console/bytes.js'
import { choice, make } from '/console/dom.js'

/** @import { Column } from '/console/catalog.js' */
/** @import { Value } from '/console/query.js' */

/** A longer value makes a text area too slow. */
const EDITED_CHARACTERS_MAX = 200_000

/** The format of a type, for an empty input. @type {[RegExp, string][]} */
const EXAMPLES = [
  [/\]$/, '{1,2} or [1,2]'], [/^(json|struct)/, 'JSON'], [/^timestamp/, 'YYYY-MM-DD hh:mm:ss'], [/^date/, 'YYYY-MM-DD'],
  [/^time/, 'hh:mm:ss'], [/^interval/, '1 day 02:30:00'], [/^bytea/, '\\x00ff'],
]

/** @param {Column} column @param {string} text @param {string} id @returns {HTMLTextAreaElement | HTMLSelectElement} */
function control({ type }, text, id) {
  if (type === 'boolean') return choice(id, ['', 'true', 'false'], text)
  // The white space of a `json` value is a part of it.
  const indented = /^(jsonb$|struct)/.test(type) ? prettyJson(new TextEncoder().encode(text)) : null
  const value = indented ?? text
  const placeholder = EXAMPLES.find(([pattern]) => pattern.test(type))?.[1]
  return make('textarea', { id, value, placeholder, rows: value.split('\n', 12).length, spellcheck: 'false' })
}

/**
 * @param {Column} column
 * @param {Value | undefined} initial Undefined in a new row.
 * @param {string} id
 * @returns {{ element: HTMLElement, read: () => Value | undefined }} `read` gives undefined if the column is not to be written.
 */
export function valueInput(column, initial, id) {
  const text = initial ?? ''
  const isTooLong = text.length > EDITED_CHARACTERS_MAX
  const input = control(column, text.slice(0, EDITED_CHARACTERS_MAX), id)
  const untouched = input.value
  const hasDefault = initial === undefined && Boolean(column.default)
  input.disabled = isTooLong || Boolean(column.isGenerated)

  /** @param {string} name @param {boolean} checked @returns {HTMLInputElement} */
  const box = (name, checked) => make('input', { type: 'checkbox', checked, disabled: input.disabled, 'aria-label': `${name} for ${column.name}` })
  const [useDefault, useNull] = [box('Default', hasDefault), box('NULL', !column.not_null && !hasDefault && typeof initial !== 'string')]
  /** @param {Event} event */
  const oninput = ({ target }) => {
    for (const other of [useDefault, useNull]) other.checked &&= other === target
  }
  const element = make('div', { class: 'entry', oninput },
    make('span', {}, make('label', { for: id }, column.name), ' ', make('small', {}, column.type)), input,
    make('small', { class: 'buttons' }, hasDefault && make('label', {}, useDefault, 'Default'), !column.not_null && make('label', {}, useNull, 'NULL')),
    hasDefault && make('small', {}, `Default: ${column.default}`),
    isTooLong && make('small', {}, 'This value is too long for the editor. Change it with UPDATE.'))

  function read() {
    const isBlank = input.value === '' && !/^(text|varchar|char)[^[]*$/.test(column.type)
    if (useDefault.checked || (hasDefault && isBlank && !useNull.checked)) return undefined
    if (useNull.checked || isBlank) return hasDefault || typeof initial === 'string' ? null : undefined
    if (typeof initial === 'string' && input.value === untouched) return undefined
    // A text area turns every line end into LF.
    return text.includes('\r\n') ? input.value.replaceAll('\n', '\r\n') : input.value
  }
  return { element, read }
}
