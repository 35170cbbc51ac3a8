// Tables: what each one holds, new ones, other settings, and the end of one.

import { get, order, tablePath } from '/console/api.js'
import { giveOrder } from '/console/dialog.js'
import { choice, factList, input, make, panel, quiet, repeat, reveal, show, table, tick } from '/console/dom.js'
import { bytes, count, duration, exactly, some } from '/console/words.js'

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

/** The part of the operations page about tables. */
export function openTables(place) {
  const [list, card] = [make('div', { class: 'waits' }), make('div', { role: 'status' })]
  let chosen = ''
  const look = async () => {
    const all = await get('tables')
    show(list, all.length === 0 ? noTable() : table('Tables', [
      ['Table', each => make('button', { class: 'link', id: `table-${each.id}`, onclick: () => choose(each.name) }, each.name)],
      ['Shape', each => each.shape, 'wide'],
      ['Tablets', each => each.tablets_serving < each.tablets ? make('span', { class: 'state bad' }, `${each.tablets_serving} of ${each.tablets}`) : count(each.tablets), 'number'],
      ['Rows', each => each.rows_estimate === null || each.shape === 'files' ? '–' : `about ${count(each.rows_estimate)}`, 'number wide'],
      ['Size', each => each.bytes === null ? '–' : bytes(each.bytes), 'number'],
    ], all))
  }
  const choose = async name => {
    chosen = name
    const told = await get(tablePath(name))
    if (chosen !== name) return
    show(card, tableCard(told, () => (show(card, NONE()), look())))
    reveal(card)
  }
  show(place, make('p', { class: 'buttons' }, make('button', { class: 'strong', onclick: () => create(look) }, 'New table')),
    make('div', { class: 'two' }, panel('Tables', list), make('div', { class: 'beside' }, panel('Table details', card))))
  show(card, NONE())
  return repeat(10, () => look().catch(error => show(list, make('p', { class: 'failed' }, error.message))))
}

const NONE = () => quiet('Select a table.')

function tableCard(told, done) {
  const facts = [
    ['Shape', SHAPES[told.shape] ?? told.shape],
    ['Copies', `${told.replicas} per tablet; writes wait for ${WAITS[told.ack] ?? told.ack.replace(/^copies=(\d+)$/, '$1 copies')}`],
    ['Tolerates', told.failures_tolerated === 0 ? 'no server failure' : some(told.failures_tolerated, 'server failure')],
    ['Storage', told.kind === 'memory' ? 'in memory only' : told.encrypted ? 'on disk, values encrypted' : 'on disk'],
    told.keep_ms > 0 && ['Data expires', `after ${duration(told.keep_ms)}`],
    ['Auto-split', `above ${bytes(told.split_bytes)}${told.split_load > 0 ? ` or ${count(told.split_load)} requests/s` : ''}`],
  ].filter(Boolean)
  return make('div', { class: 'card' }, make('h3', {}, told.name),
    factList(facts),
    make('p', { class: 'buttons' },
      make('a', { class: 'button', href: `#/data?table=${encodeURIComponent(told.name)}` }, 'Browse'),
      make('button', { onclick: () => change(told, done) }, 'Settings'),
      make('button', { onclick: () => drop(told, done) }, 'Drop')))
}

function create(done) {
  const name = input('table-name', { required: true })
  const shape = choice('table-shape', Object.entries(SHAPES), 'rows')
  const copies = choice('table-copies', [['', 'Default (up to 3)'], 1, 2, 3, 5, 7], '')
  const keep = make('input', { id: 'table-keep', autocomplete: 'off' })
  const [memory, sealed] = [tick('table-memory'), tick('table-sealed')]
  giveOrder({
    title: 'New table',
    fields: [['Name', name], ['Shape', shape], ['Copies per tablet', copies],
      ['Keep messages or points for', keep, 'For example 90d. Leave empty to keep them forever.'],
      ['In-memory table', memory], ['Encrypt values', sealed]],
    verb: 'Create',
    check: async () => {
      if ((await get('tables?system=true')).some(each => each.name === name.value)) throw new Error(`Table ${name.value} already exists.`)
      const up = (await get('servers')).filter(server => server.state === 'up').length
      const wanted = Number(copies.value) || Math.min(3, up)
      if (wanted > up) throw new Error(`${wanted} copies need ${wanted} servers, but ${some(up, 'is', 'are')} up.`)
      return `${name.value} will have ${some(wanted, 'copy', 'copies')} of each tablet.`
    },
    run: async () => {
      const wanted = { name: name.value, shape: shape.value, encrypt: sealed.checked, ...copies.value && { replicas: Number(copies.value) }, ...keep.value && { keep: keep.value }, ...memory.checked && { kind: 'memory' } }
      await order('tables', wanted)
      done()
      return `Table ${name.value} created.`
    },
  })
}

function change(told, done) {
  const size = make('input', { id: 'split-size', value: exactly(told.split_bytes), autocomplete: 'off' })
  const load = make('input', { id: 'split-load', value: told.split_load ?? '', type: 'number', min: 0 })
  const merges = choice('auto-merge', [['own', 'Only after automatic splits'], ['all', 'All'], ['off', 'None']], told.auto_merge)
  const publish = choice('publish', [['off', 'No'], ['on', 'Yes']], told.publish_changes ? 'on' : 'off')
  giveOrder({
    title: `Settings of ${told.name}`,
    fields: [['Split threshold, size', size], ['Split threshold, requests/s', load, '0 turns off splitting by load.'],
      ['Merge small idle tablets', merges], ['Publish changes to rooms', publish, `Changes to row K are published to room ${told.name}/K.`]],
    verb: 'Save',
    check: () => 'The table stays online during the change.',
    run: async () => {
      await order(`${tablePath(told.name)}:set`, { ...size.value && { split_size: size.value }, ...load.value && { split_load: Number(load.value) }, auto_merge: merges.value, publish_changes: publish.value })
      done()
      return `Settings of ${told.name} saved.`
    },
  })
}

function drop(told, done) {
  const name = input('drop-name', { required: true })
  giveOrder({
    title: `Drop ${told.name}`,
    intro: `All its ${told.shape === 'files' ? 'files' : 'rows'} are deleted after the table's retention. Until then, "ebla table undrop" brings the table back.`,
    fields: [['Type the table name to confirm', name]],
    verb: 'Drop table',
    check: () => {
      if (name.value !== told.name) throw new Error(`The name does not match. Type ${told.name}.`)
      if (told.shape === 'files') return `About ${bytes(told.bytes)} will be deleted.`
      return `About ${some(told.rows_estimate, 'row')} (${bytes(told.bytes)}) will be deleted.`
    },
    run: async () => {
      await get(tablePath(told.name), { method: 'DELETE' })
      done()
      return `Table ${told.name} dropped.`
    },
  })
}
