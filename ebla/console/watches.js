// Named watches and snapshots, which hold the old versions of a table for their readers.

import { get } from '/console/api.js'
import { make, panel, quiet, show, table } from '/console/dom.js'
import { keysOf } from '/console/heatmap.js'
import { livePlace } from '/console/live.js'
import { duration, moment } from '/console/words.js'

/** `ebla status` warns of a watch that is further behind, too. */
const LAG_WARNED_MS = 12 * 3_600_000

const holds = (title, path, lag) => panel(title, livePlace(() => get(path), all => all.length === 0 ? quiet(`No ${title.toLowerCase()}.`) : table(title, [
  ['Name', each => make('b', {}, each.name)],
  ['Table', each => each.table],
  ['Keys', each => make('span', { class: 'key' }, keysOf({ ...each, to: each.to || null })), 'wide'],
  [lag, each => make('span', { class: each.lag_ms > LAG_WARNED_MS && 'state warn' }, duration(each.lag_ms)), 'number'],
  ['Versions held until', each => each.held_until ? moment(Date.parse(each.held_until)) : 'not held', 'number wide'],
], all), 5))

export const openWatches = place => show(place, holds('Named watches', 'named-watches', 'Lag'), holds('Snapshots', 'snapshots', 'Age'))
