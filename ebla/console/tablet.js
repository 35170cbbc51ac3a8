// Tablets: where each one is, and what an operator can do with it.

import { get } from '/console/api.js'
import { bytesOf, told } from '/console/bytes.js'
import { giveOrder, tell } from '/console/dialog.js'
import { choice, factList, input, make, named, note, panel, quiet, reveal, show, table } from '/console/dom.js'
import { live } from '/console/live.js'
import { chooseTable } from '/console/tables.js'
import { bytes, count } from '/console/words.js'

/** Tablets that are listed at first. */
const TABLETS = 200

const servers = ids => ids.map(id => `s${id}`).join(', ') || 'none'

/** The keys of a tablet. */
const rangeOf = tablet => `${told(tablet, 'start') || '(start)'} to ${told(tablet, 'end') || '(end)'}`

const tabletsOf = table => get(`tablets?table=${encodeURIComponent(table)}`)

/** The last tablet has no end. */
const beginsBelowEnd = (one, other) => !other.end || indexedDB.cmp(bytesOf(told(one, 'start')), bytesOf(told(other, 'end'))) < 0

/** The part of the operations page about tablets. */
export const openTablets = place => chooseTable(place, null, (inside, name) => {
  const [list, card] = [make('div', { class: 'waits' }), make('div', {}, quiet('Select a tablet.'))]
  const look = most => live(list, () => tabletsOf(name), all => [table('Tablets', [
    ['Tablet', each => make('button', { class: 'link', id: `tablet-${each.id}`, onclick: () => showTablet(card, each).then(() => reveal(card)) }, String(each.id))],
    ['Key range', each => make('span', { class: 'key' }, rangeOf(each))],
    ['Leader', each => each.leader ? `s${each.leader}` : make('span', { class: 'state bad' }, 'none')],
    ['Size', each => bytes(each.bytes), 'number'],
  ], all.slice(0, most)), all.length > most && quiet(`Showing the first ${most} of ${count(all.length)}. `, make('button', { class: 'link', onclick: () => look(Infinity) }, 'Show all'))], 5)
  show(inside, make('div', { class: 'two' }, panel('Tablets', list), make('div', { class: 'beside' }, panel('Tablet details', card))))
  look(TABLETS)
})

/** Shows the card of a tablet. After a split or a merge, it shows the tablets that have its keys. `at` proposes a split key. */
export function showTablet(place, tablet, at = '') {
  const heirs = async () => (await tabletsOf(tablet.table)).filter(each => beginsBelowEnd(each, tablet) && beginsBelowEnd(tablet, each))
  const read = () => get(`tablets/${tablet.id}`).then(now => [now], error => error.reason === 'TABLET_RETIRED' ? heirs() : Promise.reject(error))
  return live(place, read, all => all.map(each => tabletCard(each, each.id === tablet.id ? at : '')), 5)
}

async function explain(tablet) {
  const { findings, decisions } = await get(`tablets/${tablet.id}:explain`)
  const reasons = [...findings, ...decisions.map(each => `${each.time}: ${each.action}, because ${each.reason}`)]
  tell(`The balancer about tablet ${tablet.id}`, reasons.length ? make('ul', {}, reasons.map(text => make('li', {}, text))) : quiet('It has no findings for this tablet.'))
}

function tabletCard(tablet, at) {
  const facts = [
    ['Key range', make('span', { class: 'key' }, rangeOf(tablet))],
    ['Leader', tablet.leader ? `s${tablet.leader}` : make('span', { class: 'state bad' }, 'none')],
    ['Copies', `${servers(tablet.replicas)}; in sync: ${servers(tablet.in_sync)}`],
    ['Size', `about ${count(tablet.rows_estimate)} rows, ${bytes(tablet.bytes)}`],
    ['State', tablet.job ? `${tablet.state}, job ${tablet.job}` : tablet.state],
  ]
  return make('div', { class: 'card' },
    make('h3', {}, `Tablet ${tablet.id} of ${tablet.table}`),
    factList(facts),
    make('p', { class: 'buttons' },
      make('button', { onclick: () => split(tablet, at) }, at ? 'Split here' : 'Split'),
      make('button', { onclick: () => move(tablet) }, 'Move'),
      make('button', { onclick: () => hand(tablet) }, 'Transfer leader'),
      make('button', { onclick: () => merge(tablet) }, 'Merge'),
      make('button', { onclick: () => explain(tablet) }, 'Explain')))
}

function split(tablet, at) {
  const how = named('parts', choice('split-how', [['at', 'At a key'], ['size', 'In half by size'], ['load', 'In half by load']], at ? 'at' : 'size'))
  const key = input('split-key', { name: 'at', value: at, oninput: () => (how.value = 'at') })
  const fields = () => how.value === 'at' ? (bytesOf(key.value), { at: [key.value] }) : { parts: 2, by_load: how.value === 'load' }
  giveOrder({
    control: 'tablet.split',
    title: `Split tablet ${tablet.id}`,
    intro: 'Two tablets replace this one. No data is moved, and the table stays online.',
    fields: [['Split point', how], ['Split key', key, 'The first key of the second tablet. Write a non-printable byte as \\xNN.']],
    verb: 'Split',
    order: () => ({ path: `tablets/${tablet.id}:split`, fields: fields() }),
    checked: found => ['The tablet will be split at ', make('span', { class: 'key' }, found.at.join(', ')), '.'],
    done: ({ children }) => `Split into tablets ${children.join(' and ')}.`,
  })
}

/** The options of a choice among some servers. */
const serverOptions = async isMeant => (await get('servers')).filter(({ id }) => isMeant(id)).map(server => [server.id, `s${server.id}, ${server.address}`])

async function move(tablet) {
  const free = await serverOptions(id => !tablet.replicas.includes(id))
  if (!free.length) return note('Every server already has a copy.')
  const [from, to] = [named('from', choice('move-from', tablet.replicas.map(id => [id, `s${id}`]), tablet.leader)), named('to', choice('move-to', free))]
  giveOrder({
    control: 'tablet.move',
    title: `Move a copy of tablet ${tablet.id}`,
    intro: 'The new copy is built first, so the number of copies never drops.',
    fields: [['From', from], ['To', to]],
    verb: 'Move',
    order: () => ({ path: `tablets/${tablet.id}:move`, fields: { from: from.value, to: to.value } }),
    done: ({ job }) => `Job ${job} is moving the copy.`,
  })
}

async function hand(tablet) {
  const others = await serverOptions(id => tablet.replicas.includes(id) && id !== tablet.leader)
  if (!others.length) return note('No other server has a copy.')
  const to = named('to', choice('hand-to', others))
  giveOrder({
    control: 'tablet.transfer-leader',
    title: `Transfer leadership of tablet ${tablet.id}`,
    intro: 'Writes pause for a few milliseconds.',
    fields: [['New leader', to]],
    verb: 'Transfer',
    order: () => ({ path: `tablets/${tablet.id}:transfer-leader`, fields: { to: to.value } }),
    done: ({ leader }) => `s${leader} is now the leader.`,
  })
}

async function merge(tablet) {
  const isNext = (one, next) => told(one, 'end') !== '' && told(one, 'end') === told(next, 'start')
  const neighbours = (await tabletsOf(tablet.table)).filter(each => isNext(each, tablet) || isNext(tablet, each)).map(each => [each.id, `${each.id}: ${rangeOf(each)}`])
  if (!neighbours.length) return note('The table has no other tablet to merge with.')
  const other = named('other', choice('merge-other', neighbours))
  giveOrder({
    control: 'tablet.merge',
    title: `Merge tablet ${tablet.id} with a neighbour`,
    intro: 'One tablet replaces both. If their copies are on different servers, the smaller tablet is moved first.',
    fields: [['Neighbour', other]],
    verb: 'Merge',
    order: () => ({ path: `tablets/${tablet.id}:merge`, fields: { other: other.value } }),
    done: ({ job }) => `Job ${job} is merging the tablets.`,
  })
}
