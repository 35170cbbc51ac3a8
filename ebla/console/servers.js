// Tablet servers: who leads what, and how one is freed of its work before it stops or goes.

import { get } from '/console/api.js'
import { expectSame, giveOrder, sendOrder, withCommands } from '/console/dialog.js'
import { factList, make, note, panel, quiet, reveal, show, table } from '/console/dom.js'
import { live, livePlace } from '/console/live.js'
import { bytes, count, duration, some } from '/console/words.js'
import { act } from '/console/write.js'

/** The names of the values of a server's field `duty`. */
const DUTIES = { serves: 'active', drained: 'drained', leaves: 'decommissioning' }

/** A server is drained only once it leads nothing. */
export const dutyOf = ({ duty, leaders }) => duty === 'drained' && leaders !== 0 ? `draining, still leads ${leaders ?? 'tablets'}` : DUTIES[duty]

/** The part of the operations page about servers. */
export function openServers(place) {
  const card = make('div', {}, quiet('Select a server.'))
  const choose = id => live(card, () => get('servers'), all => {
    const server = all.find(each => each.id === id)
    return server ? serverCard(server) : quiet(`s${id} is no longer in the cluster.`)
  }, 3).then(() => reveal(card))
  const number = value => value === null ? '–' : count(value)
  const list = livePlace(() => get('servers'), all => table('Tablet servers', [
    ['Server', each => [make('button', { class: 'link', id: `server-${each.id}`, onclick: () => choose(each.id) }, `s${each.id}`), ' ', make('span', { class: 'soft' }, each.address)]],
    ['State', each => [stateOf(each), each.duty !== 'serves' && `, ${dutyOf(each)}`]],
    ['Leaders', each => number(each.leaders), 'number'],
    ['Copies', each => number(each.tablets), 'number'],
    ['Disk free', each => each.disk_bytes ? bytes(each.disk_bytes_free) : '–', 'number wide'],
  ], all), 3)
  show(place, make('div', { class: 'two' }, panel('Tablet servers', list), make('div', { class: 'beside' }, panel('Server details', card))))
}

const stateOf = ({ state, silent_ms: silent }) => [make('span', { class: `state ${state === 'up' ? 'good' : state === 'draining' ? 'warn' : 'bad'}` }, state), state === 'down' && ` for ${duration(silent)}`]

function serverCard(server) {
  const isGone = server.state === 'down' && server.tablets === 0 && !server.undelivered_tables && !server.dead
  const button = (name, action) => make('button', { id: name, onclick: () => action(server) }, name)
  const facts = [['State', stateOf(server)], ['Mode', dutyOf(server)], ['Address', server.address], ['Zone', server.zone],
    ['Disk', server.disk_bytes ? `${bytes(server.disk_bytes_free)} of ${bytes(server.disk_bytes)} free` : 'unknown']]
  return make('div', { class: 'card' }, make('h3', {}, `Server s${server.id}`),
    server.alarm && make('p', { class: 'failed' }, withCommands(server.alarm)),
    factList(facts),
    make('p', { class: 'buttons' }, server.duty === 'serves' && button('Drain', drain), server.duty !== 'leaves' && button('Decommission', empty),
      server.duty !== 'serves' && button('Activate', activate), isGone && button('Forget', forget),
      server.state === 'down' && !server.dead && button('Declare dead', declareDead)))
}

/** Refuses if another client has given the server another duty. */
const sameDuty = server => async () => expectSame(server, (await get('servers')).find(({ id }) => id === server.id), ['duty'])

const drain = server => giveOrder({
  control: 'server.drain',
  title: `Drain s${server.id}`,
  intro: 'Transfers its leaderships to other servers. It keeps its copies, so it can be stopped for a short time once it leads nothing.',
  verb: 'Drain',
  order: () => ({ path: `servers/${server.id}:drain` }),
  expect: sameDuty(server),
  done: () => `Draining s${server.id}.`,
})

const empty = server => giveOrder({
  control: 'server.decommission',
  title: `Decommission s${server.id}`,
  intro: 'Moves all its copies to other servers. It can then be removed permanently.',
  verb: 'Decommission',
  order: () => ({ path: `servers/${server.id}:decommission` }),
  expect: sameDuty(server),
  done: () => `Decommissioning s${server.id}.`,
})

const activate = server => act('server.activate', server.id, async send => {
  await sendOrder(send, { path: `servers/${server.id}:activate` })
  note(`s${server.id} is active again.`, 'good')
})

const costLine = ({ table: name, tablets, meaning }) => make('li', {}, `${name ?? 'The server'}${tablets.length ? `, ${some(tablets.length, 'tablet')}` : ''}: ${meaning}`)

const declareDead = server => giveOrder({
  control: 'server.declare-dead',
  title: `Declare s${server.id} dead`,
  intro: 'All data that only this server holds is lost, and the server can never rejoin the cluster.',
  verb: 'Declare dead',
  order: () => ({ path: `servers/${server.id}:declare-dead` }),
  checked: ({ costs }) => costs.length ? make('ul', {}, costs.map(costLine)) : 'No data will be lost.',
  done: () => `s${server.id} was declared dead.`,
})

const forget = server => giveOrder({
  control: 'server.forget',
  title: `Forget s${server.id}`,
  intro: 'The cluster stops waiting for this server, and for writes that only it may hold.',
  verb: 'Forget',
  order: () => ({ path: `servers/${server.id}`, method: 'DELETE' }),
  done: () => `s${server.id} was removed from the cluster.`,
})
