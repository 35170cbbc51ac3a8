// @ts-check
// Feeds: what keeps search indexes, indexes, materialized views and migrations up to date.

import { get } from '/console/api.js'
import { make, panel, quiet, show, table } from '/console/dom.js'
import { livePlace } from '/console/live.js'
import { count, duration } from '/console/words.js'

/** `ebla status` warns of a longer lag, too. */
const LAG_WARNED_MS = 60_000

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

/** @param {HTMLElement} place */
export const openFeeds = place => show(place, panel('Feeds', livePlace(() => get('feeds'), listed, 3)))
