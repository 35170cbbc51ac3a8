// One tablet: where it is, and what an operator can do with it.

import { get, order } from '/console/api.js'
import { bytesOf, told } from '/console/bytes.js'
import { giveOrder } from '/console/dialog.js'
import { choice, factList, input, make, note, show } from '/console/dom.js'
import { bytes, count } from '/console/words.js'

const servers = ids => ids.map(id => `s${id}`).join(', ') || 'none'

/** The keys of a tablet. */
export const rangeOf = tablet => `${told(tablet, 'start') || '(start)'} to ${told(tablet, 'end') || '(end)'}`

/** What is known of a tablet, with its orders. `at` is the key where a split is proposed. */
export function tabletCard(tablet, at = '') {
  const why = make('div', { role: 'status' })
  const facts = [
    ['Key range', make('span', { class: 'key' }, rangeOf(tablet))],
    ['Leader', tablet.leader ? `s${tablet.leader}` : make('span', { class: 'state bad' }, 'none')],
    ['Copies', `${servers(tablet.replicas)}; in sync: ${servers(tablet.in_sync)}`],
    ['Size', `${count(tablet.rows_estimate)} rows, ${bytes(tablet.bytes)}`],
    ['State', tablet.job ? `${tablet.state}, job ${tablet.job}` : tablet.state],
  ]
  const explain = async () => {
    const { findings, decisions } = await get(`tablets/${tablet.id}:explain`).catch(error => ({ findings: [error.message], decisions: [] }))
    show(why, make('ul', {}, findings.map(finding => make('li', {}, finding)), decisions.map(each => make('li', {}, `${each.time}: ${each.action}, because ${each.reason}`))),
      findings.length + decisions.length === 0 && make('p', {}, 'The balancer has no findings for this tablet.'))
  }
  return make('div', { class: 'card' },
    make('h3', {}, `Tablet ${tablet.id} of ${tablet.table}`),
    factList(facts),
    make('p', { class: 'buttons' },
      make('button', { onclick: () => split(tablet, at) }, at ? 'Split here' : 'Split'),
      make('button', { onclick: () => move(tablet) }, 'Move'),
      make('button', { onclick: () => hand(tablet) }, 'Transfer leader'),
      make('button', { onclick: () => merge(tablet) }, 'Merge'),
      make('button', { onclick: explain }, 'Explain')), why)
}

function split(tablet, at) {
  const how = choice('split-how', [['at', 'At a key'], ['size', 'In half by size'], ['load', 'In half by load']], at ? 'at' : 'size')
  const key = input('split-key', { value: at })
  const fields = () => how.value === 'at' ? (bytesOf(key.value), { at: [key.value] }) : { parts: 2, by_load: how.value === 'load' }
  giveOrder({
    title: `Split tablet ${tablet.id}`,
    intro: 'Two tablets replace this one. No data is moved, and the table stays online.',
    fields: [['Split point', how], ['Split key', key, 'The first key of the second tablet. Write a non-printable byte as \\xNN.']],
    verb: 'Split',
    check: async () => {
      const { at: found } = await order(`tablets/${tablet.id}:split`, { ...fields(), dry_run: true })
      return ['The tablet will be split at ', make('span', { class: 'key' }, found.join(', ')), '.']
    },
    run: async () => `Split into tablets ${(await order(`tablets/${tablet.id}:split`, fields())).children.join(' and ')}.`,
  })
}

async function others(tablet, isMeant) {
  const all = await get('servers')
  return all.filter(isMeant).map(server => [server.id, `s${server.id}, ${server.address}`])
}

async function move(tablet) {
  const free = await others(tablet, server => !tablet.replicas.includes(server.id) && server.state === 'up' && server.duty === 'serves').catch(() => [])
  if (!free.length) return note('Every eligible server already has a copy.')
  const [from, to] = [choice('move-from', tablet.replicas.map(id => [id, `s${id}`]), tablet.leader), choice('move-to', free)]
  const fields = () => ({ from: Number(from.value), to: Number(to.value) })
  giveOrder({
    title: `Move a copy of tablet ${tablet.id}`,
    intro: 'The new copy is built first, so the number of copies never drops.',
    fields: [['From', from], ['To', to]],
    verb: 'Move',
    check: async () => {
      await order(`tablets/${tablet.id}:move`, { ...fields(), dry_run: true })
      return `s${to.value} will receive ${bytes(tablet.bytes)}, and then s${from.value} will remove its copy.`
    },
    run: async () => `Job ${(await order(`tablets/${tablet.id}:move`, fields())).job} is moving the copy.`,
  })
}

async function hand(tablet) {
  const able = await others(tablet, server => tablet.in_sync.includes(server.id) && server.id !== tablet.leader).catch(() => [])
  if (!able.length) return note('No other server has an in-sync copy.')
  const to = choice('hand-to', able)
  giveOrder({
    title: `Transfer leadership of tablet ${tablet.id}`,
    intro: 'Writes pause for a few milliseconds.',
    fields: [['New leader', to]],
    verb: 'Transfer',
    check: async () => {
      const now = await get(`tablets/${tablet.id}`)
      if (!now.in_sync.includes(Number(to.value))) throw new Error(`The copy on s${to.value} is not in sync.`)
      return `s${to.value} is in sync and will replace s${now.leader} as leader.`
    },
    run: async () => `s${(await order(`tablets/${tablet.id}:transfer-leader`, { to: Number(to.value) })).leader} is now the leader.`,
  })
}

async function merge(tablet) {
  const all = await get(`tablets?table=${encodeURIComponent(tablet.table)}`).catch(() => [])
  // The last tablet has no end.
  const isNext = (one, next) => told(one, 'end') !== '' && told(one, 'end') === told(next, 'start')
  const neighbours = all.filter(each => isNext(each, tablet) || isNext(tablet, each)).map(each => [each.id, `${each.id}: ${rangeOf(each)}`])
  if (!neighbours.length) return note('The table has no other tablet to merge with.')
  const other = choice('merge-other', neighbours)
  const fields = () => ({ other: Number(other.value) })
  giveOrder({
    title: `Merge tablet ${tablet.id} with a neighbour`,
    intro: 'One tablet replaces both. If their copies are on different servers, the smaller tablet is moved first.',
    fields: [['Neighbour', other]],
    verb: 'Merge',
    check: async () => {
      await order(`tablets/${tablet.id}:merge`, { ...fields(), dry_run: true })
      return 'The tablets can be merged.'
    },
    run: async () => `Job ${(await order(`tablets/${tablet.id}:merge`, fields())).job} is merging the tablets.`,
  })
}

