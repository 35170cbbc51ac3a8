// Tablet servers: who leads what, and how one is freed of its work before it stops or goes.

import { get, order } from '/console/api.js'
import { giveOrder } from '/console/dialog.js'
import { factList, make, note, panel, quiet, repeat, reveal, show, table } from '/console/dom.js'
import { bytes, count, duration, some } from '/console/words.js'

/** The names of the values of a server's field `duty`. */
export const DUTIES = { serves: 'active', drained: 'drained', leaves: 'decommissioning' }

/** The part of the operations page about servers. */
export function openServers(place) {
  const [list, card] = [make('div', { class: 'waits' }), make('div', { role: 'status' })]
  let chosen = null
  const look = async () => {
    const all = await get('servers')
    show(list, table('Tablet servers', [
      ['Server', each => [make('button', { class: 'link', id: `server-${each.id}`, onclick: async () => (chosen = each.id, await look(), reveal(card)) }, `s${each.id}`), ' ', make('span', { class: 'soft' }, each.address)]],
      ['State', each => stateOf(each)],
      ['Leaders', each => count(each.leaders), 'number'],
      ['Copies', each => count(each.tablets), 'number'],
      ['Disk free', each => each.disk_bytes ? bytes(each.disk_bytes_free) : '–', 'number wide'],
    ], all))
    const server = all.find(({ id }) => id === chosen)
    show(card, server ? serverCard(server, look) : quiet('Select a server.'))
  }
  show(place, make('div', { class: 'two' }, panel('Tablet servers', list), make('div', { class: 'beside' }, panel('Server details', card))))
  return repeat(3, () => look().catch(error => show(list, make('p', { class: 'failed' }, error.message))))
}

const stateOf = ({ state, silent_ms: silent }) => [make('span', { class: `state ${state === 'up' ? 'good' : state === 'draining' ? 'warn' : 'bad'}` }, state), state === 'down' && ` for ${duration(silent)}`]

function serverCard(server, done) {
  const isGone = server.state === 'down' && server.tablets === 0 && !server.undelivered_tables && !server.dead
  const button = (name, act) => make('button', { id: name, onclick: () => act(server, done) }, name)
  const facts = [['State', stateOf(server)], ['Mode', DUTIES[server.duty]], ['Address', server.address], ['Zone', server.zone],
    ['Disk', server.disk_bytes ? `${bytes(server.disk_bytes_free)} of ${bytes(server.disk_bytes)} free` : 'unknown']]
  return make('div', { class: 'card' }, make('h3', {}, `Server s${server.id}`),
    server.alarm && make('p', { class: 'failed' }, server.alarm),
    factList(facts),
    make('p', { class: 'buttons' }, server.duty === 'serves' && button('Drain', drain), server.duty !== 'leaves' && button('Decommission', empty),
      server.duty !== 'serves' && button('Activate', activate), isGone && button('Forget', forget),
      server.state === 'down' && !server.dead && button('Declare dead', declareDead)))
}

function drain(server, done) {
  giveOrder({
    title: `Drain s${server.id}`,
    intro: 'Transfers its leaderships to other servers. It keeps its copies, so it can be stopped for a short time.',
    verb: 'Drain',
    check: async () => {
      const { leaders } = (await get('servers')).find(({ id }) => id === server.id)
      return `${some(leaders, 'tablet')} will get a new leader. Writes to each pause for a few milliseconds.`
    },
    run: async () => {
      await order(`servers/${server.id}:drain`)
      done()
      return `Draining s${server.id}.`
    },
  })
}

function empty(server, done) {
  giveOrder({
    title: `Decommission s${server.id}`,
    intro: 'Moves all its copies to other servers. It can then be removed permanently.',
    verb: 'Decommission',
    check: async () => {
      const [tablets, servers] = await Promise.all([get('tablets'), get('servers')])
      const own = tablets.filter(tablet => tablet.replicas.includes(server.id))
      const others = servers.filter(({ id, state, duty }) => id !== server.id && state === 'up' && duty === 'serves')
      const stuck = own.filter(tablet => others.every(({ id }) => tablet.replicas.includes(id)))
      if (stuck.length) throw new Error(`No other server can take ${some(stuck.length, 'copy', 'copies')}. Add a server first.`)
      return `${some(own.length, 'copy', 'copies')} (${bytes(own.reduce((sum, tablet) => sum + tablet.bytes, 0))}) will be moved.`
    },
    run: async () => {
      await order(`servers/${server.id}:decommission`)
      done()
      return `Decommissioning s${server.id}.`
    },
  })
}

async function activate(server, done) {
  await order(`servers/${server.id}:activate`)
  note(`s${server.id} is active again.`, 'good')
  done()
}

function declareDead(server, done) {
  const path = `servers/${server.id}:declare-dead`
  giveOrder({
    title: `Declare s${server.id} dead`,
    intro: 'All data that only this server holds is lost, and the server can never rejoin the cluster.',
    verb: 'Declare dead',
    check: async () => {
      const { costs } = await order(path, { dry_run: true })
      const line = ({ table: name, tablets, meaning }) => make('li', {}, `${name ?? 'The server'}${tablets.length ? `, ${some(tablets.length, 'tablet')}` : ''}: ${meaning}`)
      return costs.length ? make('ul', {}, costs.map(line)) : 'No data will be lost.'
    },
    run: async () => {
      await order(path)
      done()
      return `s${server.id} was declared dead.`
    },
  })
}

function forget(server, done) {
  giveOrder({
    title: `Forget s${server.id}`,
    intro: 'The cluster stops waiting for this server, and for writes that only it may hold.',
    verb: 'Forget',
    check: () => `s${server.id} has been down for ${duration(server.silent_ms)} and holds no copies.`,
    run: async () => {
      await get(`servers/${server.id}`, { method: 'DELETE' })
      done()
      return `s${server.id} was removed from the cluster.`
    },
  })
}
