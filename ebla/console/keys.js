// Which keys are busy, now and in the last day, and what to do about it.

import { get } from '/console/api.js'
import { told } from '/console/bytes.js'
import { choice, field, make, panel, quiet, reveal, show, table } from '/console/dom.js'
import { MEASURES, busiest, heatMap, keysOf, loadHistory, newest } from '/console/heatmap.js'
import { cannotAsk, live } from '/console/live.js'
import { SHAPES, examples, hotRange, shapeOf } from '/console/shapes.js'
import { listTables } from '/console/tables.js'
import { showTablet } from '/console/tablet.js'
import { clock, count, percent, sentence } from '/console/words.js'

export const title = 'Keys'

/** How many keys are asked for, to find those of one tablet. */
const KEYS = 200

export function open(place, _, fields) {
  let history = null
  const [spot, list] = [make('div', { role: 'status' }), make('div', { class: 'waits' })]
  const map = heatMap((range, at) => tell(range, at))
  const span = choice('span', [['hour', 'Last hour'], ['day', 'Last 24 hours']], 'hour', () => look())
  const only = choice('only', [['', 'All tables'], ...fields.getAll('table').filter(Boolean)], fields.get('table'), () => look())
  const measure = choice('measure', Object.entries(MEASURES).map(([value, { name }]) => [value, sentence(name)]), 'requests', () => look())
  show(place, make('h1', {}, 'Hot keys'),
    make('form', { class: 'row' }, field('Time range', span), field('Table', only), field('Metric', measure)),
    make('div', { class: 'two' },
      make('div', { class: 'stack' }, make('section', { class: 'panel', 'aria-label': 'Heat map' }, map.element), panel('Hottest ranges now', list)),
      make('div', { class: 'stack' }, panel('Selected range', spot), panel('Common patterns', examples()))))
  show(spot, quiet('Select a cell in the heat map or a range in the list.'))

  const draw = read => {
    history = read
    map.set(history, measure.value)
    const [found, hot] = [busiest(history, newest(history), measure.value).slice(0, 8), hotRange(history, newest(history))]
    const summary = hot && make('p', {}, `${percent(hot.part)} of the requests go to `, make('b', {}, hot.table), ' ', make('span', { class: 'key' }, keysOf(hot)), '.')
    return found.length ? [summary, table('Hottest ranges', [
      ['Key range', ({ range }) => make('button', { class: 'link', id: `range-${history.ranges.indexOf(range)}`, onclick: () => map.open(range) }, make('b', {}, range.table), ' ', make('span', { class: 'key' }, keysOf(range)))],
      [`${sentence(MEASURES[measure.value].name)}/s`, ({ rate }) => count(rate), 'number'],
      ['Share', ({ part }) => percent(part), 'number'],
      ['Tablet', ({ range }) => range.tablet ?? '–', 'number wide'],
    ], found)] : quiet('No current requests.')
  }

  const tell = async (range, at) => {
    await explain(range, at)
    reveal(spot)
  }

  let spots = 0
  const explain = async (range, at) => {
    const number = ++spots
    const shape = SHAPES[shapeOf(history, range, at)]
    const rates = make('p', {}, make('b', {}, range.table), ' ', make('span', { class: 'key' }, keysOf(range)),
      ` had ${count(range.reads_per_s[at])} reads/s and ${count(range.writes_per_s[at])} writes/s at ${clock(history.times[at])}.`)
    const looks = shape && make('p', { class: 'hint' }, make('b', {}, `${shape.name}. `), shape.advice)
    show(spot, rates, looks, quiet('Loading the tablet…'))
    if (range.tablet === null) return show(spot, rates, looks)
    try {
      const [tablet, heat] = await Promise.all([get(`tablets/${range.tablet}`), get(`heat?interval=1s&limit=${KEYS}`)])
      // Another spot was chosen meanwhile.
      if (number !== spots) return
      const at = told(range, 'from') !== told(tablet, 'start') ? told(range, 'from') : range.to === null ? '' : told(range, 'to')
      const card = make('div', {})
      show(spot, rates, looks, card, hottest(heat.keys.filter(key => key.tablet === tablet.id)))
      await showTablet(card, tablet, at === told(tablet, 'end') ? '' : at)
    } catch (error) {
      if (number === spots) show(spot, rates, looks, cannotAsk(error))
    }
  }

  const look = () => live(list, () => loadHistory({ by_minute: span.value === 'hour', table: encodeURIComponent(only.value) }), draw, () => history?.ranges.length ? 10 : 2)
  look()
  // Without the list, the page still shows all tables.
  listTables().then(tables => only.append(...tables.filter(({ name }) => name !== fields.get('table')).map(({ name }) => make('option', { value: name }, name))), () => {})
  return map.close
}

function hottest(keys) {
  if (!keys.length) return quiet('No requests for this tablet in the last second.')
  // The server sends whole numbers, so a key with one request may have no rate at all.
  const rate = (key, value) => key.reads_per_s + key.writes_per_s === 0 ? '<1' : count(value)
  return [make('h3', {}, `Hottest keys at ${clock(Date.now(), 1)}`), table('Hottest keys', [
    ['Key', key => make('span', { class: 'key' }, told(key, 'key'))],
    ['Reads/s', key => rate(key, key.reads_per_s), 'number'],
    ['Writes/s', key => rate(key, key.writes_per_s), 'number'],
    ['Share of tablet', key => key.tablet_percent === null ? '–' : `${key.tablet_percent}%`, 'number'],
  ], keys.slice(0, 10))]
}
