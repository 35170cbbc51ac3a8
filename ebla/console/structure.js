// @ts-check
// The columns, constraints and indexes of a table.

import { get } from '/console/api.js'
import { indexesOf } from '/console/catalog.js'
import { factList, make, panel, quiet, table } from '/console/dom.js'
import { addressOf } from '/console/filters.js'

/** @import { Column, Definition } from '/console/catalog.js' */
/** @import { Feed } from '/console/feeds.js' */
/** @import { Value } from '/console/query.js' */

/** @param {Value | undefined} text */
const code = text => make('code', {}, text)

/** @type {[string, (column: Column) => unknown][]} */
const COLUMNS = [
  ['Name', ({ name, isKey }) => [make('b', {}, name), isKey && make('small', {}, ' primary key')]],
  ['Type', ({ type }) => code(type)],
  ['Nullable', column => column.not_null || column.isKey ? 'no' : 'yes'],
  ['Default', column => code(column.default)],
  ['References', ({ parent }) => parent && make('a', { href: addressOf(parent.table, {}, 'structure') }, `${parent.table} (${parent.column})`)],
]

/** @type {[string, (row: Value[]) => unknown, string?][]} */
const DEFINITIONS = [['Name', ([name]) => make('b', {}, name)], ['Definition', ([, text]) => code(text), 'main']]

/** @param {string} title @param {unknown[]} columns @param {unknown[]} rows */
const listing = (title, columns, rows) => panel(title, rows.length ? table(title, columns, rows) : quiet(`No ${title.toLowerCase()}.`))

/** @param {Definition} definition @returns {Promise<HTMLElement>} */
export async function structureOf(definition) {
  // Not every token may list feeds.
  /** @type {[Value[][], Feed[] | null]} */
  const [indexes, feeds] = await Promise.all([indexesOf(definition.table), get('feeds').catch(() => null)])
  const searches = (feeds ?? []).filter(feed => feed.table === definition.table && feed.sink === 'search').map(({ feed }) => [feed, 'full-text search'])
  /** @param {Value[]} index */
  const state = ([name]) => feeds?.find(({ feed }) => feed === name)?.state ?? '–'
  const schema = factList([
    ['Format', definition.message ? ['protobuf ', code(definition.message)] : 'JSON'],
    ['Key pattern', definition.key ? code(definition.key) : 'none'],
    ['Other fields', definition.open ? 'allowed' : 'refused'],
    ['Version', definition.version],
    ['State', make('span', { class: `state ${definition.state === 'valid' ? 'good' : 'warn'}` }, definition.state)],
  ])
  return make('div', { class: 'two structure' }, listing('Columns', COLUMNS, definition.columns), make('div', { class: 'stack' },
    listing('Constraints', DEFINITIONS, definition.constraints),
    listing('Indexes', [...DEFINITIONS, ['Feed', state]], [...indexes, ...searches]),
    !feeds && quiet('Cannot ask for the feeds, so search indexes are not listed.'),
    panel('Schema', schema)))
}
