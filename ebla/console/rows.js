// Rows of a table by prefix or by search, one row in full, and changes as they happen.

import { query, tablePath } from '/console/api.js'
import { bytesOf, percent, told } from '/console/bytes.js'
import { attempt, field, input, make, panel, quiet, reveal, show, submit, table } from '/console/dom.js'
import { follower } from '/console/follow.js'
import { afterKey, page, preview } from '/console/page.js'
import { expiryOf, openRow } from '/console/row.js'
import { searcher } from '/console/search.js'
import { moment, timeOf } from '/console/words.js'

/** The rows of a table. `chooser` is the field in which people choose another one. */
export function openRows(place, name, fields, chooser) {
  const prefix = input('prefix', { value: fields.get('prefix') ?? '' })
  const key = input('key')
  const [rows, row] = [make('div', { class: 'waits' }), make('div', {})]
  const look = async key => {
    await openRow(row, name, key)
    reveal(row)
  }
  let start = ''
  const address = (what, more) => `${tablePath(name)}/${what}${query({ prefix: start, ...more })}`
  const changes = follower(() => address('watch'), change => change.type !== 'resolved' && [
    make('b', {}, change.type.replace('_', ' ')), ' ',
    make('button', { class: 'link key', onclick: () => look(told(change, 'key')) }, told(change, 'key' in change ? 'key' : 'from')), ' ',
    'value' in change && preview(change)])
  const search = searcher(name, look)
  const listed = found => table('Rows', [
    ['Key', each => make('button', { class: 'link key', onclick: () => look(told(each, 'key')) }, told(each, 'key') || '(empty)')],
    ['Value', each => [preview(each.row ? { value: JSON.stringify(each.row) } : each), expiryOf(each)], 'main'],
    ['Written', each => moment(timeOf(each.ts)), 'wide'],
  ], found)
  const begin = () => attempt(rows, () => {
    start = percent(bytesOf(prefix.value))
    changes.rest()
    search.begin(prefix.value)
    show(row, quiet('Select a row, or enter its key. Write a non-printable byte as \\xNN.'))
    return page(rows, more => address('rows', more), listed, { none: 'No rows found.', behind: afterKey })
  })
  show(place,
    make('form', { class: 'row', onsubmit: submit(begin) }, chooser, field('Key prefix', prefix), make('button', {}, 'Show'), changes.button),
    make('div', { class: 'two' }, make('div', { class: 'stack' }, changes.place, search.place, panel('Rows', rows)),
      make('div', { class: 'stack beside' }, panel('Row details', make('form', { class: 'row', onsubmit: submit(() => look(key.value)) }, field('Key', key), make('button', {}, 'Read')), row))))
  begin()
  return () => (changes.rest(), search.rest())
}
