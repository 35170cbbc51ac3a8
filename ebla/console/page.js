// A page of a long list, which the cluster sends as lines of JSON.

import { Refused, noAnswer, parseLine, textLines } from '/console/api.js'
import { bytesOf, percent, prettyJson, told } from '/console/bytes.js'
import { make, quiet } from '/console/dom.js'
import { live } from '/console/live.js'
import { wholeButton } from '/console/value.js'

const ROWS = 50

/** Cells of wide rows after which the rest waits. A row can have millions. */
const PAGE_CELLS = 2_000

/** Bytes of a page after which the rest waits: values may be long. */
const PAGE_BYTES = 2_000_000

/** Letters of a value in a list. */
const PREVIEW = 160

/** Lines of indented JSON that a list shows before the value is expanded. */
const PREVIEW_LINES = 6

/** Longest value that a list indents, in characters. */
const PREVIEW_JSON = 20_000

/** The lines of a page after the first `skip`. If the page is full before they end, `following` is the next one. */
async function readPage(path, skip) {
  const found = []
  let [bytes, cells] = [0, 0]
  for await (const text of textLines(path)) {
    const line = parseLine(text)
    if (line.reason) throw new Refused(500, line)
    if ('next' in line) return { found, hasMore: line.next !== null }
    if (skip-- > 0) continue
    if (bytes > PAGE_BYTES || cells >= PAGE_CELLS) return { found, hasMore: true, following: line }
    found.push(line)
    bytes += text.length
    cells += line.cells?.length ?? 0
  }
  throw noAnswer()
}

/** Where the rows after a page begin. A wide row of several lines continues at its timestamp, where it has the same lines. */
export function afterKey(last, { found, following }, start) {
  const from = percent(bytesOf(told(last, 'key')))
  const isSame = line => told(line, 'key') === told(last, 'key')
  if (!following || !isSame(following)) return { from: `${from}%00` }
  return { from, at: last.ts, skip: found.filter(isSame).length + (start.from === from ? start.skip ?? 0 : 0) }
}

/**
 * Shows a page, and buttons for its neighbours. `asked` gives the address with more fields, and `behind` the fields of
 * what follows a line. `starts` has those of the pages so far.
 */
export function page(place, asked, table, { none, behind, rows = ROWS }, starts = [{}]) {
  const { skip = 0, ...fields } = starts.at(-1)
  const turn = (id, name, next) => make('button', { id, onclick: () => page(place, asked, table, { none, behind, rows }, next()) }, name)
  return live(place, () => readPage(asked({ ...fields, limit: rows }), skip), read => [
    skip > 0 && quiet('The first row continues from the page before, and this page has the time of that one.'),
    read.found.length ? table(read.found) : quiet(starts.length > 1 ? 'Nothing more follows.' : none),
    (read.hasMore || starts.length > 1) && make('p', { class: 'buttons' },
      starts.length > 1 && turn('less', 'Previous page', () => starts.slice(0, -1)),
      read.hasMore && read.found.length > 0 && turn('more', 'Next page', () => [...starts, behind(read.found.at(-1), read, starts.at(-1))])),
  ])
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

/** The beginning of a value. The rest is decoded only on request: it may be some megabytes. */
function textPreview(row) {
  if (row.counter) return row.counter
  const whole = String(row.value ?? '')
  // A byte takes up to four letters. The last one may be cut off.
  const part = whole.slice(0, 4 * PREVIEW)
  const text = told({ escaped: row.escaped, value: part === whole ? whole : part.replace(/\\(x[0-9a-f]?)?$/, '') }, 'value')
  return text.length > PREVIEW || part !== whole ? [text.slice(0, PREVIEW), '… ', wholeButton(() => told(row, 'value'))] : text
}
