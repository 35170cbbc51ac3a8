// @ts-check
// The input for the value of one column. It tells NULL, the default and empty text apart.

import { prettyJson } from '/console/bytes.js'
import { choice, make } from '/console/dom.js'
import { wholeButton } from '/console/value.js'

/** @import { Column } from '/console/catalog.js' */
/** @import { Value } from '/console/query.js' */

/** A longer value makes a text area too slow. */
const EDITED_CHARACTERS_MAX = 200_000

/** The format of a type, for an empty input. @type {[RegExp, string][]} */
const EXAMPLES = [
  [/\]$/, '{1,2} or [1,2]'], [/^(json|struct)/, 'JSON'], [/^interval/, '1 day 02:30:00'], [/^bytea/, '\\x00ff'],
]

/** The browser's input for a type. @type {Record<string, string | undefined>} */
const PICKERS = { date: 'date', time: 'time', timestamp: 'datetime-local', timestamptz: 'datetime-local' }

/** Its first option stands for no value, because a label can be empty. @param {string[]} labels @param {Value | undefined} initial @param {string} id */
function labelChoice(labels, initial, id) {
  const all = typeof initial === 'string' ? [...new Set([...labels, initial])] : labels
  /** @type {HTMLSelectElement} */
  const select = choice(id, ['', ...all.map(label => [label, label || "''"])])
  select.selectedIndex = typeof initial === 'string' ? all.indexOf(initial) + 1 : 0
  return select
}

/**
 * A picker for a date or time, and a box that turns it into text. Only text holds microseconds, infinity and years BC.
 * @param {Column} column @param {string} text @param {string} id @returns {{ input: HTMLInputElement, toggle: HTMLElement } | undefined}
 */
function picker({ name, type, isGenerated }, text, id) {
  const kind = PICKERS[type.replace(/\(\d\)$/, '')]
  if (!kind || isGenerated) return undefined
  const input = make('input', { id, step: kind !== 'date' && 'any', autocomplete: 'off' })
  /** @param {string} value */
  const fill = value => {
    input.type = asText.checked ? 'text' : kind
    input.value = asText.checked ? value : value.replace(/\+00$/, '').replace(/(\.\d{3})\d+/, '$1')
    if (value && !input.value) Object.assign(input, { type: 'text', value })
    asText.checked = input.type === 'text'
  }
  const asText = make('input', {
    type: 'checkbox', class: 'format', checked: /\.\d{4}/.test(text), 'aria-label': `Text for ${name}`,
    oninput: (/** @type {Event} */ event) => event.stopPropagation(), onchange: () => fill(input.value),
  })
  fill(text)
  return { input, toggle: make('label', {}, asText, 'Text') }
}

/** @param {Column} column @param {string} text @param {string} id @returns {HTMLTextAreaElement} */
function textArea({ type }, text, id) {
  // The white space of a `json` value is a part of it.
  const indented = /^(jsonb$|struct)/.test(type) ? prettyJson(new TextEncoder().encode(text)) : null
  const value = indented ?? text
  const placeholder = EXAMPLES.find(([pattern]) => pattern.test(type))?.[1]
  return make('textarea', { id, value, placeholder, rows: value.split('\n', 12).length, spellcheck: 'false' })
}

/**
 * A text area turns every line end into LF. This applies its edit to the stored text, whose other line ends stay.
 * @param {string} stored @param {string} edited
 */
function withLineEnds(stored, edited) {
  if (!stored.includes('\r')) return edited
  const [old, typed] = [stored.match(/\r\n|./gs) ?? [], edited.split('')]
  /** @param {string} unit */
  const isEnd = unit => /^[\r\n]/.test(unit)
  /** @param {string | undefined} unit @param {string | undefined} letter */
  const matches = (unit, letter) => unit !== undefined && (isEnd(unit) ? '\n' : unit) === letter
  let [head, tail] = [0, 0]
  while (matches(old[head], typed[head])) head++
  while (head + tail < Math.min(old.length, typed.length) && matches(old.at(-1 - tail), typed.at(-1 - tail))) tail++
  const ends = old.slice(head, old.length - tail).filter(isEnd)
  const usual = /(?<!\r)\n/.test(stored) || !stored.includes('\r\n') ? '\n' : '\r\n'
  const middle = typed.slice(head, typed.length - tail).map(letter => letter === '\n' ? ends.shift() ?? usual : letter)
  return [...old.slice(0, head), ...middle, ...old.slice(old.length - tail)].join('')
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
  const labels = column.type === 'boolean' ? ['true', 'false'] : column.labels
  const time = picker(column, text, id)
  const input = labels ? labelChoice(labels, initial, id) : time?.input ?? textArea(column, text.slice(0, EDITED_CHARACTERS_MAX), id)
  const untouched = input.value
  // A switch to the picker hides microseconds, and must not write that.
  let isEdited = false
  let exact = text
  const hasDefault = initial === undefined && Boolean(column.default) && !column.isGenerated
  input.disabled = isTooLong || Boolean(column.isGenerated)

  /** @param {string} name @param {boolean} checked @returns {HTMLInputElement} */
  const box = (name, checked) => make('input', { type: 'checkbox', checked, disabled: input.disabled, 'aria-label': `${name} for ${column.name}` })
  const [useDefault, useNull] = [box('Default', hasDefault), box('NULL', !column.not_null && !hasDefault && typeof initial !== 'string')]
  /** @param {Event} event */
  const oninput = ({ target }) => {
    isEdited = true
    if (target === input) exact = withLineEnds(exact, input.value)
    for (const other of [useDefault, useNull]) other.checked &&= other === target
  }
  // A picker reports no input until its value is complete.
  time?.input.addEventListener('keydown', event => /^\d$/.test(event.key) && oninput(event))
  const element = make('div', { class: 'entry', oninput },
    make('span', {}, make('label', { for: id }, column.name), ' ', make('small', {}, column.type, time && column.type.startsWith('timestamptz') && ' · UTC')), input,
    column.isGenerated ? make('small', {}, `Generated: ${column.default}`) : make('small', { class: 'buttons' },
      time?.toggle, hasDefault && make('label', {}, useDefault, 'Default'), !column.not_null && make('label', {}, useNull, 'NULL')),
    hasDefault && make('small', {}, `Default: ${column.default}`),
    isTooLong && make('small', {}, 'This value is too long for the editor. Change it with UPDATE. ', wholeButton(() => text)))

  function read() {
    if (column.isGenerated || (time && !isEdited)) return undefined
    // An incomplete date has an empty value, which would be NULL.
    if (input.validity.badInput && !useNull.checked && !useDefault.checked) throw new Error(`${column.name} is not a complete date or time.`)
    const isBlank = input instanceof HTMLSelectElement ? input.selectedIndex === 0 : input.value === '' && !/^(text|varchar|char)[^[]*$/.test(column.type)
    if (useDefault.checked || (hasDefault && isBlank && !useNull.checked)) return undefined
    if (useNull.checked || isBlank) return hasDefault || typeof initial === 'string' ? null : undefined
    if (typeof initial === 'string' && input.value === untouched) return undefined
    return input instanceof HTMLTextAreaElement ? withLineEnds(exact, input.value) : input.value
  }
  return { element, read }
}
