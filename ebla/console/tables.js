// Tables: what each one holds, new ones, other settings, and the end of one.

import { get, order, tablePath } from '/console/api.js'
import { giveOrder } from '/console/dialog.js'
import { choice, factList, input, make, panel, quiet, repeat, reveal, show, table, tick } from '/console/dom.js'
import { bytes, count, duration, exactly, some } from '/console/words.js'

/** What the rows of a table mean, by the name of its shape. */
const SHAPES = {
  rows: 'rows by key',
  log: 'messages in topics: a queue',
  series: 'points of measurements over time',
  crdt: 'rows that every copy takes, also when it is cut off',
}

/** Who must have a write before its answer. */
const WAITS = { leader: 'the leader', 'in-sync': 'every copy in sync', local: 'one copy' }

/** What stands where a table is missing. */
export const noTable = () => quiet('There is no table yet. ', make('a', { href: '#/operations/tables' }, 'Make one.'))

/** The part of the operations page about tables. */
export function openTables(place) {
  const [list, card] = [make('div', { class: 'waits' }), make('div', { role: 'status' })]
  let chosen = ''
  const look = async () => {
    const all = await get('tables')
    show(list, all.length === 0 ? noTable() : table('Tables', [
      ['Table', each => make('button', { class: 'link', id: `table-${each.id}`, onclick: () => choose(each.name) }, each.name)],
      ['Holds', each => each.shape, 'wide'],
      ['Tablets', each => each.tablets_serving < each.tablets ? make('span', { class: 'state bad' }, `${each.tablets_serving} of ${each.tablets}`) : count(each.tablets), 'number'],
      ['Rows', each => each.rows_estimate === null ? '–' : `about ${count(each.rows_estimate)}`, 'number wide'],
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
    make('div', { class: 'two' }, panel('Tables', list), make('div', { class: 'beside' }, panel('One table', card))))
  show(card, NONE())
  return repeat(10, () => look().catch(error => show(list, make('p', { class: 'failed' }, error.message))))
}

const NONE = () => quiet('Choose a table.')

function tableCard(told, done) {
  const facts = [
    ['Holds', SHAPES[told.shape] ?? told.shape],
    ['Copies', `${told.replicas} of each tablet; a write waits for ${WAITS[told.ack] ?? told.ack.replace(/^copies=(\d+)$/, '$1 copies')}`],
    ['Fails', told.failures_tolerated === 0 ? 'no server may fail' : `${some(told.failures_tolerated, 'server')} may fail`],
    ['Kept', told.kind === 'memory' ? 'in memory only' : told.encrypted ? 'on disk, with sealed values' : 'on disk'],
    told.keep_ms > 0 && ['Ends', `after ${duration(told.keep_ms)}`],
    ['Split', `above ${bytes(told.split_bytes)}${told.split_load > 0 ? ` or ${count(told.split_load)} requests a second` : ''}`],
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
  const copies = choice('table-copies', [['', 'three, or fewer with fewer servers'], 1, 2, 3, 5, 7], '')
  const keep = make('input', { id: 'table-keep', autocomplete: 'off' })
  const [memory, sealed] = [tick('table-memory'), tick('table-sealed')]
  giveOrder({
    title: 'New table',
    fields: [['Name', name], ['It holds', shape], ['Copies of each tablet', copies],
      ['Messages or points end after', keep, 'Such as 90d. Empty: never.'],
      ['Keep it in memory only', memory], ['Seal its values with a key', sealed]],
    verb: 'Create',
    check: async () => {
      if ((await get('tables?system=true')).some(each => each.name === name.value)) throw new Error(`There is a table ${name.value} already.`)
      const up = (await get('servers')).filter(server => server.state === 'up').length
      const wanted = Number(copies.value) || Math.min(3, up)
      if (wanted > up) throw new Error(`${some(up, 'server is', 'servers are')} up: a table cannot have ${wanted} copies now.`)
      return `${name.value} would have ${some(wanted, 'copy', 'copies')} of each tablet.`
    },
    run: async () => {
      const wanted = { name: name.value, shape: shape.value, encrypt: sealed.checked, ...copies.value && { replicas: Number(copies.value) }, ...keep.value && { keep: keep.value }, ...memory.checked && { kind: 'memory' } }
      await order('tables', wanted)
      done()
      return `The table ${name.value} is there.`
    },
  })
}

function change(told, done) {
  const size = make('input', { id: 'split-size', value: exactly(told.split_bytes), autocomplete: 'off' })
  const load = make('input', { id: 'split-load', value: told.split_load ?? '', type: 'number', min: 0 })
  const merges = choice('auto-merge', [['own', 'those that it split itself'], ['all', 'all'], ['off', 'none']], told.auto_merge)
  const publish = choice('publish', [['off', 'no'], ['on', 'yes']], told.publish_changes ? 'on' : 'off')
  giveOrder({
    title: `Settings of ${told.name}`,
    fields: [['Split a tablet above this size', size], ['Split it above so many requests a second', load, '0: never.'],
      ['Merge small idle neighbours', merges], ['Publish each change in a room', publish, `The changes of the row K go to the room ${told.name}/K.`]],
    verb: 'Change',
    check: () => 'Requests continue meanwhile.',
    run: async () => {
      await order(`${tablePath(told.name)}:set`, { ...size.value && { split_size: size.value }, ...load.value && { split_load: Number(load.value) }, auto_merge: merges.value, publish_changes: publish.value })
      done()
      return `The settings of ${told.name} are changed.`
    },
  })
}

function drop(told, done) {
  const name = input('drop-name', { required: true })
  giveOrder({
    title: `Drop ${told.name}`,
    intro: 'Its rows are gone for ever. Only a backup has them then.',
    fields: [['Write the name of the table', name]],
    verb: 'Drop the table',
    check: () => {
      if (name.value !== told.name) throw new Error(`This is not the name: write ${told.name}.`)
      return `About ${some(told.rows_estimate, 'row')}, ${bytes(told.bytes)}, would be deleted.`
    },
    run: async () => {
      await get(tablePath(told.name), { method: 'DELETE' })
      done()
      return `The table ${told.name} is dropped.`
    },
  })
}
