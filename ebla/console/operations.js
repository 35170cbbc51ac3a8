// What operators do. Jobs and tablets are here, and each other part has a module of its own.

import { openActivity } from '/console/activity.js'
import { get, query } from '/console/api.js'
import { openBackups } from '/console/backups.js'
import { openBalancer } from '/console/balancer.js'
import { choice, field, make, note, panel, quiet, repeat, reveal, show, table } from '/console/dom.js'
import { openFeeds } from '/console/feeds.js'
import { jobsTable } from '/console/jobs.js'
import { openServers } from '/console/servers.js'
import { noTable, openTables } from '/console/tables.js'
import { rangeOf, tabletCard } from '/console/tablet.js'
import { openTokens } from '/console/tokens.js'
import { openTransactions } from '/console/transactions.js'
import { bytes, count } from '/console/words.js'

export const title = 'Operations'

/** Tablets that are listed at once. */
const TABLETS = 200

const PARTS = {
  __proto__: null,
  jobs: { name: 'Jobs', open: jobs },
  tables: { name: 'Tables', open: openTables },
  tablets: { name: 'Tablets', open: tablets },
  statements: { name: 'Statements', open: openActivity },
  transactions: { name: 'Transactions', open: openTransactions },
  feeds: { name: 'Feeds', open: openFeeds },
  servers: { name: 'Servers', open: openServers },
  backups: { name: 'Backups', open: openBackups },
  balancer: { name: 'Balancer', open: openBalancer },
  access: { name: 'Access tokens', open: openTokens },
}

export function open(place, [part]) {
  const { open: begin, name } = PARTS[part] ?? PARTS.jobs
  const inside = make('div', { class: 'stack waits' })
  show(place, make('h1', {}, 'Operations'),
    make('nav', { class: 'parts', 'aria-label': 'Operations' }, Object.entries(PARTS).map(([id, each]) => make('a', { href: `#/operations/${id}`, 'aria-current': each.name === name && 'page' }, each.name))), inside)
  let [end, isClosed] = [null, false]
  Promise.resolve(begin(inside)).then(ending => isClosed ? ending?.() : end = ending, error => show(inside, make('p', { class: 'failed', role: 'alert' }, error.message)))
  return () => (isClosed = true, end?.())
}

function jobs(place) {
  return repeat(3, async () => {
    const all = await get('jobs').catch(error => (note(error.message, 'bad'), []))
    const [running, ended] = [all.filter(job => job.state === 'running'), all.filter(job => job.state !== 'running')]
    const listed = (jobs, none) => jobs.length ? jobsTable(jobs) : quiet(none)
    show(place, panel('Running', listed(running, 'No running jobs.')), panel('Finished', listed(ended.toReversed().slice(0, 100), 'No finished jobs.')))
  })
}

async function tablets(place) {
  const [list, card] = [make('div', { class: 'waits' }), make('div', { role: 'status' })]
  const only = choice('table', (await get('tables')).map(({ name }) => name), '', () => look())
  const look = async () => {
    if (!only.value) return show(list, noTable())
    const all = await get(`tablets${query({ table: encodeURIComponent(only.value) })}`)
    show(list, table('Tablets', [
      ['Tablet', each => make('button', { class: 'link', id: `tablet-${each.id}`, onclick: async () => (show(card, tabletCard(await get(`tablets/${each.id}`))), reveal(card)) }, String(each.id))],
      ['Key range', each => make('span', { class: 'key' }, rangeOf(each))],
      ['Leader', each => each.leader ? `s${each.leader}` : make('span', { class: 'state bad' }, 'none')],
      ['Size', each => bytes(each.bytes), 'number'],
    ], all.slice(0, TABLETS)), all.length > TABLETS && quiet(`Showing the first ${TABLETS} of ${count(all.length)}.`))
  }
  show(place, make('form', { class: 'row' }, field('Table', only)), make('div', { class: 'two' }, panel('Tablets', list), make('div', { class: 'beside' }, panel('Tablet details', card))))
  show(card, quiet('Select a tablet.'))
  await look()
  return repeat(10, () => look().catch(() => {}))
}
