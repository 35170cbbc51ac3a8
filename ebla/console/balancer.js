// The balancer: what the cluster does automatically, and why.

import { get } from '/console/api.js'
import { told } from '/console/bytes.js'
import { giveOrder, sendOrder } from '/console/dialog.js'
import { make, note, panel, quiet, table } from '/console/dom.js'
import { live } from '/console/live.js'
import { moment } from '/console/words.js'
import { act } from '/console/write.js'

const steps = (caption, steps, none) => panel(caption, steps.length ? table(caption, [
  ['Time', each => each.time_ms ? moment(each.time_ms) : '–', 'wide'],
  ['Tablet', each => each.tablet],
  ['Action', each => make('b', {}, each.action)],
  ['Reason', each => each.reason],
  ['Outcome', each => each.outcome ?? '–', 'wide'],
], steps) : quiet(none))

/** The part of the operations page about the balancer. */
export const openBalancer = place => live(place, () => get('balancer?dry_run=true'), ({ state, decisions, planned, hot_keys: hot }) => [
  panel(`The balancer is ${state}`,
    make('p', {}, 'It splits, merges and moves tablets automatically. To see why it leaves a tablet alone, choose Explain under ', make('a', { href: '#/operations/tablets' }, 'Tablets'), '.'),
    make('p', { class: 'buttons' }, state === 'paused' ? make('button', { class: 'strong', onclick: resume }, 'Resume') : make('button', { onclick: pause }, 'Pause'))),
  steps('Planned actions', planned, 'No actions are planned.'),
  steps('Recent actions', decisions.toReversed(), 'No actions yet.'),
  hot.length > 0 && panel('Hot keys that a split cannot spread', table('Hot keys', [
    ['Key', each => make('span', { class: 'key' }, told(each, 'key'))], ['Table', each => each.table], ['Share of tablet', each => `${each.percent}%`, 'number'],
  ], hot)),
], 5)

const pause = () => giveOrder({
  control: 'balancer.pause',
  title: 'Pause the balancer',
  intro: 'Its planned actions will not start. Lost copies are still replaced.',
  verb: 'Pause',
  order: () => ({ path: 'balancer:pause' }),
  done: () => 'Balancer paused.',
})

const resume = () => act('balancer.resume', null, async send => {
  await sendOrder(send, { path: 'balancer:resume' })
  note('Balancer resumed.', 'good')
})
