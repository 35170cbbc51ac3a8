// Rows of a table by prefix or by search, one row in full, and changes as they happen.

import { query, tablePath } from '/console/api.js'
import { bytesOf, percent, told } from '/console/bytes.js'
import { attempt, field, input, make, panel, quiet, reveal, show, submit, table } from '/console/dom.js'
import { follower } from '/console/follow.js'
import { page, preview } from '/console/page.js'
import { openRow } from '/console/row.js'
import { searcher } from '/console/search.js'
import { moment, timeOf } from '/console/words.js'

/** The rows of a table. `chooser` is the field in which people choose another one. */
export function openRows(place, name, fields, chooser) {
  const prefix = input('prefix', { value: fields.get('prefix') ?? '' })
  const key = input('key')
  const [rows, row] = [make('div', { class: 'waits' }), make('div', { role: 'status' })]
  const look = async key => {
    await attempt(row, () => openRow(row, name, key))
    reveal(row)
  }
  const address = (what, more) => `${tablePath(name)}/${what}${query({ prefix: percent(bytesOf(prefix.value)), ...more })}`
  const asked = more => address('rows', more)
  const changes = follower(() => address('watch'), change => change.type !== 'resolved' && [
    make('b', {}, change.type.replace('_', ' ')), ' ',
    make('button', { class: 'link key', onclick: () => look(told(change, 'key')) }, told(change, 'key' in change ? 'key' : 'from')), ' ',
    'value' in change && preview(change)])
  const search = searcher(name, look)
  const begin = () => {
    changes.rest()
    search.begin(prefix.value)
    show(row, quiet('Select a row, or enter its key. Write a non-printable byte as \\xNN.'))
    return attempt(rows, () => page(rows, asked, found => table('Rows', [
      ['Key', each => make('button', { class: 'link key', onclick: () => look(told(each, 'key')) }, told(each, 'key') || '(empty)')],
      ['Value', each => preview(each.row ? { value: JSON.stringify(each.row) } : each), 'main'],
      ['Written', each => moment(timeOf(each.ts)), 'wide'],
    ], found), { none: 'No rows found.', behind: last => ({ from: `${percent(bytesOf(told(last, 'key')))}%00` }) }))
  }
  show(place,
    make('form', { class: 'row', onsubmit: submit(begin) }, chooser, field('Key prefix', prefix), make('button', {}, 'Show'), changes.button),
    make('div', { class: 'two' }, make('div', { class: 'stack' }, changes.place, search.place, panel('Rows', rows)),
      make('div', { class: 'stack beside' }, panel('Row details', make('form', { class: 'row', onsubmit: submit(() => look(key.value)) }, field('Key', key), make('button', {}, 'Read')), row))))
  begin()
  return () => (changes.rest(), search.rest())
}
