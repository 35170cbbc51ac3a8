// A page of a long list, which the cluster sends as lines of JSON.

import { lines } from '/console/api.js'
import { bytesOf, prettyJson, told } from '/console/bytes.js'
import { attempt, make, note, quiet, show } from '/console/dom.js'

const ROWS = 50

/** Bytes of a page after which the rest waits: values may be long. */
const PAGE_BYTES = 2_000_000

/** Letters of a value in a list. */
const PREVIEW = 160

/** Lines of indented JSON that a list shows before the value is expanded. */
const PREVIEW_LINES = 6

/** Longest value that a list indents, in characters. */
const PREVIEW_JSON = 20_000

/**
 * Shows a page, and a button for the next one. `asked` gives the address with more fields, and `behind` the fields of
 * what follows a thing.
 */
export async function page(place, asked, table, { none, behind }, path = asked({ limit: ROWS })) {
  const found = await lines(path, PAGE_BYTES)
  const end = found.at(-1)
  const isWhole = end && 'next' in end
  if (isWhole) found.pop()
  if (end?.reason) note(end.message, 'bad')
  // A page that was cut continues behind its last thing.
  const next = isWhole ? end.next?.replace('/v1/', '') : found.length > 0 && asked({ ...behind(found.at(-1)), limit: ROWS })
  show(place, found.length ? table(found) : quiet(none),
    next && make('button', { id: 'more', onclick: () => attempt(place, () => page(place, asked, table, { none, behind }, next)) }, 'Next page'))
}

/**
 * A field of a row or message for a list, if it holds a JSON object or array: indented, with a button that expands it.
 * @param {Record<string, unknown>} object
 * @param {string} name
 * @returns {HTMLElement | null}
 */
export function jsonPreview(object, name) {
  const text = String(object[name] ?? '')
  if (text.length > PREVIEW_JSON || !/^\s*[[{]/.test(text)) return null
  const json = prettyJson(object.escaped ? bytesOf(text) : new TextEncoder().encode(text))
  if (json === null) return null
  const head = json.split('\n', PREVIEW_LINES).join('\n').match(new RegExp(`^.{0,${PREVIEW}}`, 'su'))[0]
  // A button takes more room than a short rest.
  if (json.length - head.length < 20) return make('div', { class: 'value json' }, json)
  const rest = make('span', { hidden: true }, json.slice(head.length))
  const button = make('button', {
    class: 'link', onclick: () => {
      rest.hidden = !rest.hidden
      button.textContent = rest.hidden ? 'Show all' : 'Show less'
    },
  }, 'Show all')
  return make('div', { class: 'folded' }, make('div', { class: 'value json' }, head, rest), button)
}

/**
 * The value of a row, change or message for a list.
 * @param {Record<string, unknown>} row
 * @returns {HTMLElement}
 */
export const preview = row => (!row.counter && jsonPreview(row, 'value')) || make('span', { class: 'value' }, textPreview(row))

/** The beginning of a value. The rest is not even decoded: it may be some megabytes. */
function textPreview(row) {
  if (row.counter) return row.counter
  const whole = String(row.value ?? '')
  // A byte takes up to four letters. The last one may be cut off.
  const part = whole.slice(0, 4 * PREVIEW)
  const text = told({ escaped: row.escaped, value: part === whole ? whole : part.replace(/\\(x[0-9a-f]?)?$/, '') }, 'value')
  return text.length > PREVIEW || part !== whole ? `${text.slice(0, PREVIEW)}…` : text
}
