// @ts-check
// Full-text search in a table: hits as you type, and facets that filter them.

import { get, lookUp, tablePath } from '/console/api.js'
import { told } from '/console/bytes.js'
import { attempt, field, input, make, panel, quiet, show, submit, table } from '/console/dom.js'
import { preview } from '/console/page.js'
import { count, some } from '/console/words.js'

/** The pause in typing after which a search begins. */
const PAUSE_MS = 120

/** Characters that are shown of a field, and how many of them precede the first match of a long one. */
const [CHARACTERS, LEAD] = [240, 40]

/** Values that are shown of a facet. */
const VALUES = 10

/**
 * @typedef {{ text: string, spans: [number, number][] }} Highlight
 * @typedef {{ key: string, row: object, highlights: Record<string, Highlight> }} Hit
 * @typedef {{ values: { value: unknown, count: number }[] }} Facet
 * @typedef {{ hits: Hit[], total: number, facets: Record<string, Facet>, next: string | null }} Result
 * @typedef {Map<string, string>} Chosen The value that each facet must have.
 */

/**
 * Keeps all digits of an integer that a JavaScript number would round.
 * @param {string} _ @param {unknown} value @param {{ source?: string }} [context]
 */
const exact = (_, value, context) => Number.isInteger(value) && !Number.isSafeInteger(value) ? context?.source ?? value : value

/** `escaped` applies to every text of a request, but only the prefix is typed that way. @param {string} name @param {unknown} value */
const escaped = (name, value) => typeof value === 'string' && name !== 'prefix' ? value.replaceAll('\\', '\\x5c') : value

/** @param {string} name @param {object} fields @param {AbortSignal} signal @returns {Promise<Result>} */
async function search(name, fields, signal) {
  const body = JSON.stringify({ escaped: true, ...fields }, escaped)
  const request = { body, headers: { 'content-type': 'application/json' }, signal }
  return JSON.parse(await (await lookUp(`${tablePath(name)}:search`, request)).text(), exact)
}

/**
 * What all searches of these keys ask for; null without an index, or without the right to search it.
 * @param {string} name @param {string} prefix @param {AbortSignal} signal @returns {Promise<object | null>}
 */
async function scopeOf(name, prefix, signal) {
  /** @type {{ state: string, settings: { facet: string[], text: { field: string }[] } } | null} */
  const feed = await get(`feeds/${encodeURIComponent(name)}.search`, { signal }).catch(() => null)
  // A token for a prefix may search, but does not see the feed.
  if (!feed) return search(name, { prefix, page_size: 1 }, signal).then(() => ({ prefix }), () => null)
  // The generation that answers meanwhile may have other fields.
  if (feed.state === 'building') return { prefix }
  return { prefix, facet: feed.settings.facet, facet_limit: VALUES, highlight: feed.settings.text.map(text => text.field) }
}

/** @param {string} text @param {string} quote */
const quoted = (text, quote) => quote + text.replaceAll(quote, quote + quote) + quote

/** The server reads a quoted value as the type of its field. @param {Chosen} chosen */
const condition = chosen => [...chosen].map(([name, value]) => `${quoted(name, '"')} = ${quoted(value, "'")}`).join(' AND ')

/** The text around its first match. Spans count code points, unlike JavaScript's strings. @param {Highlight} highlight */
function marked({ text, spans }) {
  const letters = [...text]
  const begin = Math.max(0, Math.min(spans[0][0] - LEAD, letters.length - CHARACTERS))
  const end = begin + CHARACTERS
  const cuts = [begin, ...spans.flat().filter(cut => cut < end)]
  const pieces = cuts.map((cut, at) => letters.slice(cut, cuts[at + 1] ?? end).join(''))
  return [begin > 0 && '…', pieces.map((piece, at) => at % 2 ? make('mark', {}, piece) : piece), end < letters.length && '…']
}

/** The fields that match, or else the row. @param {Hit} hit */
function excerpt({ row, highlights }) {
  const matches = Object.entries(highlights).filter(([, { spans }]) => spans.length > 0)
  if (!matches.length) return preview({ value: JSON.stringify(row) })
  return matches.map(([name, highlight]) => make('div', { class: 'match' }, make('small', {}, name), ' ', marked(highlight)))
}

/** @param {string} name @param {Facet} facet @param {Chosen} chosen @param {() => void} changed */
function facetButtons(name, { values }, chosen, changed) {
  /** @type {Map<string, number | null>} */
  const counts = new Map(values.map(each => [String(each.value), each.count]))
  const own = chosen.get(name)
  // A filter that leaves no hit keeps the button that removes it.
  if (own !== undefined && !counts.has(own)) counts.set(own, null)
  const buttons = [...counts].map(([value, hits]) => make('button', {
    id: `facet-${encodeURIComponent(name)}=${encodeURIComponent(value)}`, 'aria-pressed': String(value === own),
    onclick: () => {
      if (chosen.get(name) === value) chosen.delete(name)
      else chosen.set(name, value)
      changed()
    },
  }, value || '(empty)', hits !== null && [' ', make('small', {}, count(hits))]))
  return buttons.length > 0 && make('div', { class: 'facet', role: 'group', 'aria-label': name }, make('small', {}, name), buttons)
}

/**
 * The search box of a table. Its place stays empty unless `begin` finds an index.
 * @param {string} name
 * @param {(key: string) => void} look Opens a row.
 * @returns {{ place: HTMLElement, begin: (prefix: string) => Promise<void>, rest: () => void }}
 */
export function searcher(name, look) {
  const words = input('words', { type: 'search', oninput: () => restart(PAUSE_MS) })
  const [place, facets, status, list] = [make('div', {}), make('div', {}), make('div', { role: 'status' }), make('div', { class: 'hits' })]
  const box = panel('Search', make('form', { role: 'search', onsubmit: submit(restart) },
    field('Words', words, 'Also "a phrase", -excluded, a OR b, field:word')), facets, status, list)
  const columns = [
    ['Key', (/** @type {Hit} */ hit) => make('button', { class: 'link key', onclick: () => look(told(hit, 'key')) }, told(hit, 'key') || '(empty)')],
    ['Match', excerpt, 'main'],
  ]
  /** @type {Chosen} */
  const chosen = new Map()
  /** @type {Promise<object | null>} */
  let scope
  let [opening, running, timer] = [new AbortController(), new AbortController(), 0]

  /** Drops the answer that is on its way. */
  function cancel() {
    clearTimeout(timer)
    running.abort()
    running = new AbortController()
  }

  function restart(pause = 0) {
    cancel()
    timer = setTimeout(() => attempt(status, () => run([])), pause)
  }

  /** @param {Hit[]} earlier @param {string} [page] */
  async function run(earlier, page) {
    cancel()
    const { signal } = running
    const [query, where] = [words.value, condition(chosen)]
    const isAsked = Boolean(query.trim() || where)
    const result = await search(name, { ...await scope, query, where, page, as_you_type: true }, signal).catch(error => {
      if (signal.aborted) return
      show(list)
      if (isAsked) throw error
      // A missing worker is no failure for someone who only reads rows.
      show(status, quiet(error.message))
    })
    if (!result || signal.aborted) return
    const hits = [...earlier, ...result.hits]
    const more = () => attempt(status, () => run(hits, result.next ?? undefined))
    show(facets, Object.entries(result.facets).map(([name, facet]) => facetButtons(name, facet, chosen, restart)))
    show(status, quiet(some(result.total, isAsked ? 'hit' : 'indexed row')))
    show(list, isAsked && [
      hits.length ? table('Hits', columns, hits) : quiet('Try other words, or fewer filters.'),
      result.next && make('button', { id: 'more-hits', onclick: more }, 'More hits'),
    ])
  }

  function rest() {
    cancel()
    opening.abort()
    opening = new AbortController()
  }

  /** @param {string} prefix */
  async function begin(prefix) {
    rest()
    const { signal } = opening
    chosen.clear()
    scope = scopeOf(name, prefix, signal)
    const hasIndex = await scope
    if (signal.aborted) return
    if (!hasIndex) return box.remove()
    if (!box.isConnected) place.append(box)
    restart()
  }
  return { place, begin, rest }
}
