// The balancer: what the cluster does automatically, and why.

import { get, order } from '/console/api.js'
import { told } from '/console/bytes.js'
import { giveOrder } from '/console/dialog.js'
import { make, note, panel, quiet, show, table } from '/console/dom.js'

/** The part of the operations page about the balancer. */
export async function openBalancer(place) {
  const again = () => openBalancer(place)
  const { state, decisions, planned, hot_keys: hot } = await get('balancer?dry_run=true')
  const steps = (caption, steps, none) => steps.length ? table(caption, [
    ['Tablet', each => each.tablet],
    ['Action', each => make('b', {}, each.action)],
    ['Reason', each => each.reason],
    ['Outcome', each => each.outcome ?? '–', 'wide'],
  ], steps) : quiet(none)
  show(place, panel(`The balancer is ${state}`, make('p', {}, 'It splits, merges and moves tablets automatically.'),
    make('p', { class: 'buttons' }, state === 'paused' ? make('button', { class: 'strong', onclick: () => resume(again) }, 'Resume') : make('button', { onclick: () => pause(again) }, 'Pause'))),
  panel('Planned actions', steps('Planned actions', planned, 'No actions are planned.')),
  panel('Recent actions', steps('Recent actions', decisions.toReversed(), 'No actions yet.')),
  hot.length > 0 && panel('Hot keys that a split cannot spread', table('Hot keys', [
    ['Key', each => make('span', { class: 'key' }, told(each, 'key'))], ['Table', each => each.table], ['Share of tablet', each => `${each.percent}%`, 'number'],
  ], hot)))
}

function pause(done) {
  giveOrder({
    title: 'Pause the balancer',
    verb: 'Pause',
    check: async () => {
      const { planned } = await get('balancer?dry_run=true')
      return `${planned.length ? `These planned actions will not start: ${planned.map(each => `${each.action} of tablet ${each.tablet}`).join(', ')}.` : 'No actions are planned.'} Lost copies will still be replaced.`
    },
    run: async () => {
      await order('balancer:pause')
      done()
      return 'Balancer paused.'
    },
  })
}

async function resume(done) {
  await order('balancer:resume')
  note('Balancer resumed.', 'good')
  done()
}
