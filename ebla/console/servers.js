// Tablet servers: who leads what, and how one is freed of its work before it stops or goes.

import { get, order } from '/console/api.js'
import { giveOrder } from '/console/dialog.js'
import { factList, make, note, panel, quiet, repeat, reveal, show, table } from '/console/dom.js'
import { bytes, count, duration, some } from '/console/words.js'

const DUTIES = { serves: 'serves', drained: 'leads nothing', leaves: 'moves its copies to others' }

/** The part of the operations page about servers. */
export function openServers(place) {
  const [list, card] = [make('div', { class: 'waits' }), make('div', { role: 'status' })]
  let chosen = null
  const look = async () => {
    const all = await get('servers')
    show(list, table('Tablet servers', [
      ['Server', each => [make('button', { class: 'link', id: `server-${each.id}`, onclick: async () => (chosen = each.id, await look(), reveal(card)) }, `s${each.id}`), ' ', make('span', { class: 'soft' }, each.address)]],
      ['State', each => stateOf(each)],
      ['Leads', each => count(each.leaders), 'number'],
      ['Copies', each => count(each.tablets), 'number'],
      ['Free', each => each.disk_bytes ? bytes(each.disk_bytes_free) : '–', 'number wide'],
    ], all))
    const server = all.find(({ id }) => id === chosen)
    show(card, server ? serverCard(server, look) : quiet('Choose a server.'))
  }
  show(place, make('div', { class: 'two' }, panel('Tablet servers', list), make('div', { class: 'beside' }, panel('One server', card))))
  return repeat(3, () => look().catch(error => show(list, make('p', { class: 'failed' }, error.message))))
}

const stateOf = ({ state, silent_ms: silent }) => [make('span', { class: `state ${state === 'up' ? 'good' : state === 'draining' ? 'warn' : 'bad'}` }, state), state === 'down' && ` for ${duration(silent)}`]

function serverCard(server, done) {
  const isGone = server.state === 'down' && server.tablets === 0 && !server.undelivered_tables && !server.dead
  const button = (name, act) => make('button', { id: name, onclick: () => act(server, done) }, name)
  const facts = [['State', stateOf(server)], ['Duty', DUTIES[server.duty]], ['Address', server.address], ['Zone', server.zone],
    ['Disk', server.disk_bytes ? `${bytes(server.disk_bytes_free)} of ${bytes(server.disk_bytes)} are free` : 'not known yet']]
  return make('div', { class: 'card' }, make('h3', {}, `Server s${server.id}`),
    server.alarm && make('p', { class: 'failed' }, server.alarm),
    factList(facts),
    make('p', { class: 'buttons' }, server.duty === 'serves' && button('Drain', drain), server.duty !== 'leaves' && button('Empty', empty),
      server.duty !== 'serves' && button('Activate', activate), isGone && button('Forget', forget),
      server.state === 'down' && !server.dead && button('Declare dead', declareDead)))
}

function drain(server, done) {
  giveOrder({
    title: `Drain s${server.id}`,
    intro: 'Others lead what it leads now. It keeps its copies, so it can stop and come back soon.',
    verb: 'Drain',
    check: async () => {
      const { leaders } = (await get('servers')).find(({ id }) => id === server.id)
      return `${some(leaders, 'tablet')} would get another leader. Writes to each wait for some milliseconds.`
    },
    run: async () => {
      await order(`servers/${server.id}:drain`)
      done()
      return `s${server.id} hands its tablets over.`
    },
  })
}

function empty(server, done) {
  giveOrder({
    title: `Empty s${server.id}`,
    intro: 'All its copies move to other servers. Then it can go for good.',
    verb: 'Empty',
    check: async () => {
      const [tablets, servers] = await Promise.all([get('tablets'), get('servers')])
      const own = tablets.filter(tablet => tablet.replicas.includes(server.id))
      const others = servers.filter(({ id, state, duty }) => id !== server.id && state === 'up' && duty === 'serves')
      const stuck = own.filter(tablet => others.every(({ id }) => tablet.replicas.includes(id)))
      if (stuck.length) throw new Error(`${some(stuck.length, 'copy has', 'copies have')} no other server to go to: add a server first.`)
      return `${some(own.length, 'copy', 'copies')} with ${bytes(own.reduce((sum, tablet) => sum + tablet.bytes, 0))} would move.`
    },
    run: async () => {
      await order(`servers/${server.id}:decommission`)
      done()
      return `s${server.id} moves its copies to others.`
    },
  })
}

async function activate(server, done) {
  await order(`servers/${server.id}:activate`)
  note(`s${server.id} may lead and hold copies again.`, 'good')
  done()
}

function declareDead(server, done) {
  const path = `servers/${server.id}:declare-dead`
  giveOrder({
    title: `Declare s${server.id} dead`,
    intro: 'The cluster gives up all data that only this server holds, and never accepts it again.',
    verb: 'Declare dead',
    check: async () => {
      const { costs } = await order(path, { dry_run: true })
      const line = ({ table: name, tablets, meaning }) => make('li', {}, `${name ?? 'The server'}${tablets.length ? `, ${some(tablets.length, 'tablet')}` : ''}: ${meaning}`)
      return costs.length ? make('ul', {}, costs.map(line)) : 'No data would be lost.'
    },
    run: async () => {
      await order(path)
      done()
      return `s${server.id} is declared dead.`
    },
  })
}

function forget(server, done) {
  giveOrder({
    title: `Forget s${server.id}`,
    intro: 'The cluster waits no longer for it, nor for writes that only it may have.',
    verb: 'Forget',
    check: () => `s${server.id} is down for ${duration(server.silent_ms)}, and holds no copy.`,
    run: async () => {
      await get(`servers/${server.id}`, { method: 'DELETE' })
      done()
      return `s${server.id} is forgotten.`
    },
  })
}
