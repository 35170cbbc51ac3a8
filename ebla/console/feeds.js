// @ts-check
// Feeds: what keeps search indexes, indexes, materialized views and migrations up to date.

import { get } from '/console/api.js'
import { attempt, make, panel, quiet, repeat, show, table } from '/console/dom.js'
import { count, duration } from '/console/words.js'

/** `ebla status` warns of a longer lag, too. */
const LAG_WARNED_MS = 60_000

/** Refusals that are no failure of this page. @type {Record<string, string | undefined>} */
const EXPECTED = {
  NO_WORKER: 'No worker is running. Start one with ebla worker.',
  PERMISSION_DENIED: 'Your access token does not allow listing feeds.',
}

/** @typedef {{ feed: string, table: string, sink: string, state: string, lag_ms: number, skipped: number, error?: string }} Feed */

/** @param {string} text @param {boolean} isWarning */
const flagged = (text, isWarning) => make('span', { class: isWarning && 'state warn' }, text)

/** @type {[string, (feed: Feed) => unknown, string?][]} */
const COLUMNS = [
  ['Feed', ({ feed, error }) => [make('b', {}, feed), error && make('p', { class: 'failed' }, error)]],
  ['Table', feed => feed.table, 'wide'],
  ['Sink', feed => feed.sink, 'wide'],
  ['State', ({ state }) => make('span', { class: `state ${state === 'live' ? 'good' : 'warn'}` }, state)],
  ['Lag', ({ lag_ms }) => flagged(duration(lag_ms), lag_ms > LAG_WARNED_MS), 'number'],
  ['Skipped rows', ({ skipped }) => flagged(count(skipped), skipped > 0), 'number'],
]

/** @param {Feed[]} feeds */
const listed = feeds => feeds.length ? table('Feeds', COLUMNS, feeds) : quiet('No feeds to show. Each index, search index and materialized view has one.')

/** @param {{ reason: string }} error */
const explained = error => EXPECTED[error.reason] ? quiet(EXPECTED[error.reason]) : Promise.reject(error)

/** @param {HTMLElement} place @returns {() => void} what ends the refreshes */
export function openFeeds(place) {
  const list = make('div', { class: 'waits' })
  show(place, panel('Feeds', list))
  return repeat(3, () => attempt(list, async () => show(list, await get('feeds').then(listed, explained))))
}
