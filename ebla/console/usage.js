// How many rows and bytes each prefix of a table has, and its quota.

import { get, query, tablePath } from '/console/api.js'
import { bytesOf, percent, told } from '/console/bytes.js'
import { field, input, make, panel, quiet, show, submit, table, tick } from '/console/dom.js'
import { live } from '/console/live.js'
import { prefixOf } from '/console/session.js'
import { chooseTable } from '/console/tables.js'
import { bytes, count } from '/console/words.js'

/** Prefixes that are listed. */
const LARGEST = 500

export const openUsage = place => chooseTable(place, null, (inside, name) => {
  const [prefix, separator] = [input('prefix', { value: prefixOf(name) }), input('separator', { value: '/', required: true, size: 4 })]
  const [exact, list] = [tick('exact'), make('div', { class: 'waits' })]
  const descend = each => (prefix.value = told(each, 'prefix'), look())
  const look = () => {
    const fields = { prefix: percent(bytesOf(prefix.value)), separator: percent(bytesOf(separator.value)), exact: exact.checked }
    return live(list, () => get(`${tablePath(name)}/usage${query(fields)}`), all => all.length === 0 ? quiet('No rows have this prefix.') : [
      table('Usage by prefix', [
        ['Prefix', each => make('button', { class: 'link key', onclick: () => descend(each) }, told(each, 'prefix') || '(no separator)')],
        ['Rows', each => count(each.rows), 'number'],
        ['Bytes', each => count(each.bytes), 'number'],
        ['Quota', each => each.quota_bytes === null ? '–' : make('span', { class: each.bytes >= each.quota_bytes && 'state bad' }, bytes(each.quota_bytes)), 'number'],
      ], all.toSorted((one, other) => other.bytes - one.bytes).slice(0, LARGEST)),
      all.length > LARGEST && quiet(`Showing the largest ${LARGEST} of ${count(all.length)}. Enter a prefix to see others.`),
      !fields.exact && quiet('Prefixes above a few megabytes are estimated.'),
    ])
  }
  show(inside, panel('Usage by prefix', make('form', { class: 'row', onsubmit: submit(look) },
    field('Key prefix', prefix), field('Separator', separator), field('Count every row', exact), make('button', {}, 'Show')), list))
  look()
})
