// Tables: what each one holds, new ones, other settings, drops and their undoing.

import { get, tablePath } from '/console/api.js'
import { confirmAction, edits, giveOrder, sendOrder, unchanged } from '/console/dialog.js'
import { choice, factList, field, input, make, named, panel, quiet, reveal, show, table, tick } from '/console/dom.js'
import { live, livePlace } from '/console/live.js'
import { bytes, count, duration, exactly, moment, some, withWarnings } from '/console/words.js'

/** What the rows of a table mean, by the name of its shape. */
const SHAPES = {
  rows: 'rows: key-value',
  wide: 'wide: column families',
  files: 'files: a bucket',
  redis: 'redis: keys for Redis clients',
  log: 'log: messages in topics',
  series: 'series: time series',
  crdt: 'crdt: every copy accepts writes, even when partitioned',
}

/** Who must have a write before its answer. */
const WAITS = { leader: 'the leader', 'in-sync': 'all in-sync copies', local: 'one copy' }

/** What stands where a table is missing. */
export const noTable = () => quiet('No tables yet. ', make('a', { href: '#/operations/tables' }, 'Create a table.'))

/** The records of databases and schemas have names that end with a colon. */
export const listTables = async (fields = '') => (await get(`tables${fields}`)).filter(({ name }) => !name.endsWith(':'))

/** Shows a form that chooses a table of these shapes, or of any. `open` gets a place, and the name of the table. */
export function chooseTable(place, shapes, open) {
  const inside = make('div', { class: 'stack' })
  let [chosen, opened] = ['', null]
  const choose = name => name !== opened && open(inside, opened = chosen = name)
  const names = async () => (await listTables()).filter(({ shape }) => shapes?.includes(shape) ?? true).map(({ name }) => name)
  show(place, livePlace(names, all => {
    if (!all.length) return show(inside), opened = null, noTable()
    choose(all.includes(chosen) ? chosen : all[0])
    return make('form', { class: 'row' }, field('Table', choice('table', all, chosen, event => choose(event.target.value))))
  }, 30), inside)
}

const rowsOf = ({ rows_estimate: rows, shape }) => rows === null || shape === 'files' ? '–' : `about ${count(rows)}`
const sizeOf = told => told.bytes === null ? '–' : bytes(told.bytes)

/** The part of the operations page about tables. */
export function openTables(place) {
  const card = make('div', {}, quiet('Select a table.'))
  const describe = name => get(tablePath(name)).catch(error => error.reason === 'TABLE_NOT_FOUND' ? null : Promise.reject(error))
  const choose = name => live(card, () => describe(name), told => told ? tableCard(told) : quiet(`There is no table ${name} any more.`), 5).then(() => reveal(card))
  const list = livePlace(listTables, all => all.length === 0 ? noTable() : table('Tables', [
    ['Table', each => make('button', { class: 'link', id: `table-${each.id}`, onclick: () => choose(each.name) }, each.name)],
    ['Shape', each => each.shape, 'wide'],
    ['Tablets', each => each.tablets_serving < each.tablets ? make('span', { class: 'state bad' }, `${each.tablets_serving} of ${each.tablets}`) : count(each.tablets), 'number'],
    ['Rows', rowsOf, 'number wide'],
    ['Size', sizeOf, 'number'],
  ], all), 5)
  show(place, make('p', { class: 'buttons' }, make('button', { class: 'strong', onclick: create }, 'New table')),
    make('div', { class: 'two' },
      make('div', { class: 'stack' }, panel('Tables', list), panel('Dropped tables', livePlace(listDropped, droppedTables, 10))),
      make('div', { class: 'beside' }, panel('Table details', card))))
}

/** Of those with one name, the one that was dropped last comes first. Only that one can return. */
const listDropped = () => listTables('?dropped=true')

const isLast = (dropped, all) => all.find(({ name }) => name === dropped.name)?.id === dropped.id

const droppedTables = all => all.length === 0 ? quiet('No dropped tables can return.') : table('Dropped tables', [
  ['Table', each => [make('b', {}, each.name), each.superseded && quiet(`Its ${each.superseded} was dropped, and another one has that name now.`)]],
  ['Dropped', each => moment(Date.parse(each.retired)), 'wide'],
  ['Kept until', each => moment(Date.parse(each.kept_until))],
  ['Rows', rowsOf, 'number wide'],
  ['', each => isLast(each, all) && make('button', { id: `undrop-${each.id}`, onclick: () => undrop(each) }, 'Undrop', make('span', { class: 'unseen' }, ` ${each.name}`))],
], all)

function tableCard(told) {
  const facts = [
    ['Shape', SHAPES[told.shape] ?? told.shape],
    ['Copies', `${told.replicas} per tablet; writes wait for ${WAITS[told.ack] ?? told.ack.replace(/^copies=(\d+)$/, (_, copies) => some(Number(copies), 'copy', 'copies'))}`],
    ['Tolerates', told.failures_tolerated === 0 ? 'no server failure' : some(told.failures_tolerated, 'server failure')],
    ['Storage', told.kind === 'memory' ? 'in memory only' : told.encrypted ? 'on disk, values encrypted' : 'on disk'],
    told.protected && ['Protected', 'cannot be dropped'],
    told.ttl_ms > 0 && ['New rows expire', `after ${duration(told.ttl_ms)}`],
    told.keep_ms > 0 && ['Data expires', `after ${duration(told.keep_ms)}`],
    ['Auto-split', `above ${bytes(told.split_bytes)}${told.split_load > 0 ? ` or ${count(told.split_load)} requests/s` : ''}`],
  ].filter(Boolean)
  return make('div', { class: 'card' }, make('h3', {}, told.name),
    factList(facts),
    make('p', { class: 'buttons' },
      make('a', { class: 'button', href: `#/data?table=${encodeURIComponent(told.name)}` }, 'Browse'),
      make('button', { onclick: () => change(told.name) }, 'Settings'),
      make('button', { onclick: () => drop(told) }, 'Drop')))
}

function create() {
  const name = input('table-name', { name: 'name', required: true })
  const shape = named('shape', choice('table-shape', Object.entries(SHAPES), 'rows'))
  const copies = named('replicas', choice('table-copies', [['', 'Default (up to 3)'], 1, 2, 3, 5, 7], ''))
  const keep = input('table-keep', { name: 'keep' })
  const [memory, sealed] = [named('kind', tick('table-memory')), named('encrypt', tick('table-sealed'))]
  const fields = () => ({
    name: name.value, shape: shape.value, encrypt: sealed.checked, replicas: copies.value || false, keep: keep.value || false, kind: memory.checked && 'memory', escaped: false,
  })
  giveOrder({
    control: 'table.create',
    title: 'New table',
    fields: [['Name', name], ['Shape', shape], ['Copies per tablet', copies],
      ['Keep messages or points for', keep, 'For example 90d. Leave empty to keep them forever.'],
      ['In-memory table', memory], ['Encrypt values', sealed]],
    verb: 'Create',
    order: () => ({ path: 'tables', fields: fields() }),
    done: made => `Table ${made.name} created, with ${some(made.replicas, 'copy', 'copies')} of each tablet.`,
  })
}

async function change(name) {
  const told = await get(tablePath(name))
  const size = input('split-size', { name: 'split_size', required: true, value: exactly(told.split_bytes) })
  const load = input('split-load', { name: 'split_load', required: true, value: String(told.split_load ?? 0), type: 'number', min: 0 })
  const merges = named('auto_merge', choice('auto-merge', [['own', 'Only after automatic splits'], ['all', 'All'], ['off', 'None']], told.auto_merge))
  const publish = named('publish_changes', choice('publish', [['off', 'No'], ['on', 'Yes']], told.publish_changes ? 'on' : 'off'))
  const edited = edits([size, load, merges, publish])
  giveOrder({
    control: 'table.set',
    title: `Settings of ${name}`,
    intro: 'Only the settings that you change are saved. The table stays online.',
    fields: [['Split threshold, size', size], ['Split threshold, requests/s', load, '0 turns off splitting by load.'],
      ['Merge small idle tablets', merges], ['Publish changes to rooms', publish, `Changes to row K are published to room ${name}/K.`]],
    verb: 'Save',
    order: () => {
      if (!Object.keys(edited()).length) throw new Error('No setting was changed.')
      return { path: `${tablePath(name)}:set`, fields: edited() }
    },
    expect: unchanged(tablePath(name), told, () => ['oid', ...Object.keys(edited()).map(each => each === 'split_size' ? 'split_bytes' : each)]),
    done: () => `Settings of ${name} saved.`,
  })
}

function drop(told) {
  const [name, force] = [input('drop-name', { required: true }), named('force', tick('drop-force'))]
  giveOrder({
    control: 'table.drop',
    title: `Drop ${told.name}`,
    intro: `Its ${told.shape === 'files' ? 'files' : 'rows'} are deleted after the table's retention. Until then, Undrop brings the table back.`,
    fields: [['Type the table name to confirm', name], ['Drop it although other tables or views need it', force]],
    verb: 'Drop table',
    order: () => {
      if (name.value !== told.name) throw new Error(`The name does not match. Type ${told.name}.`)
      return { path: tablePath(told.name), method: 'DELETE', fields: { force: force.checked } }
    },
    expect: unchanged(tablePath(told.name), told, ['oid']),
    checked: async () => {
      const now = await get(tablePath(told.name))
      const rows = now.shape === 'files' ? '' : `${some(now.rows_estimate, 'row')} and `
      return now.bytes !== null && `About ${rows}${bytes(now.bytes)} will be deleted. This estimate leaves out the writes of the last seconds.`
    },
    done: () => `Table ${told.name} dropped.`,
  })
}

function undrop(dropped) {
  const name = input('undrop-as', { name: 'as', value: dropped.name })
  confirmAction({
    control: 'table.undrop',
    title: `Undrop ${dropped.name}`,
    fields: [['Name', name]],
    verb: 'Undrop',
    run: async send => {
      if (!isLast(dropped, await listDropped())) throw new Error('Write conflict: another client has brought this table back, purged it, or dropped another one of its name.')
      const back = await sendOrder(send, { path: `${tablePath(dropped.name)}:undrop`, fields: { as: name.value !== dropped.name && name.value, escaped: false } })
      return withWarnings(`Table ${back.name} is back.`, back.warnings)
    },
  })
}
