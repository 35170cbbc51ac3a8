// Series of measurements: their names, and how one went.

import { get, query, tablePath } from '/console/api.js'
import { bytesOf, percent, told } from '/console/bytes.js'
import { STEPS_MS, chart } from '/console/chart.js'
import { choice, field, input, make, panel, quiet, reveal, show, submit, table } from '/console/dom.js'
import { live } from '/console/live.js'

/** Names that are listed at once. */
const NAMES = 200

/** How far back a chart may reach, and its longest step. */
const SPANS = {
  hour: { name: 'Last hour', since: '-1h', step_ms: 60_000 },
  day: { name: 'Last 24 hours', since: '-1d', step_ms: 600_000 },
  week: { name: 'Last 7 days', since: '-7d', step_ms: 3_600_000 },
}

/** A chart gets a shorter step only if it then has at most this many. */
const STEPS = 120

const digits = new Intl.NumberFormat('en', { maximumSignificantDigits: 21 })

/** A value of a series, with all its digits. Its unit is unknown. */
const format = value => value !== 0 && (Math.abs(value) >= 1e15 || Math.abs(value) < 1e-4) ? value.toExponential() : digits.format(value)

/**
 * The aggregates of a series from its first point in the span to its last. If the points cover only a part of the span,
 * the step is shortened, but not below the average distance between points.
 * @param {string} path The query, without `step` and `show`.
 * @param {number} step_ms
 * @returns {Promise<import('/console/chart.js').Slots & { steps: (object | undefined)[] }>}
 */
async function aggregates(path, step_ms) {
  const found = await get(`${path}&step=${step_ms / 1_000}s&show=count,avg,max`)
  if (!found.length) return { times: [], slot_ms: step_ms, steps: [] }
  const byTime = new Map(found.map(each => [Date.parse(each.time), each]))
  const begin = Math.min(...byTime.keys())
  const length = Math.max(...byTime.keys()) + step_ms - begin
  const points = found.reduce((sum, each) => sum + [each.count].flat()[0], 0)
  // Each query finds the ends of the data more exactly, which may allow a shorter step again.
  const shorter = STEPS_MS.find(step => step >= length / Math.min(STEPS, points))
  if (shorter < step_ms) return aggregates(path, shorter)
  const times = Array.from({ length: length / step_ms }, (_, at) => begin + at * step_ms)
  return { times, slot_ms: step_ms, steps: times.map(time => byTime.get(time)) }
}

/** The series of a table. `chooser` is the field in which people choose another table. */
export function openSeries(place, name, fields, chooser) {
  const prefix = input('prefix', { value: fields.get('prefix') ?? '' })
  const span = choice('span', Object.entries(SPANS).map(([value, { name }]) => [value, name]), 'hour', () => draw())
  const [names, drawing] = [make('div', { class: 'waits' }), make('div', {}, quiet('Select a series.'))]
  let chosen = null

  const draw = () => {
    const [wanted, { since, step_ms }] = [chosen, SPANS[span.value]]
    return wanted !== null && live(drawing, () => aggregates(`${tablePath(name)}/points${query({ series: percent(bytesOf(wanted)), since })}`, step_ms), found => {
      // Infinite values are texts.
      const values = what => found.steps.map(step => [step?.[what]].flat()[0]).map(value => Number.isFinite(value) ? value : null)
      return [make('h3', { class: 'key' }, wanted), found.times.length === 0 ? quiet('No points in this time range.')
        : chart(wanted, found, [{ name: 'max', values: values('max'), kind: 'second' }, { name: 'average', values: values('avg'), kind: 'first' }], format),
      found.steps.some(step => step?.max?.length > 1) && quiet('The points have several values. Only the first is drawn.')]
    }, 15)
  }
  const begin = (limit = NAMES, start = prefix.value) => live(names, () => get(`${tablePath(name)}/series${query({ prefix: percent(bytesOf(start)), limit })}`), all => {
    if (chosen === null && all.length) chosen = told(all[0], 'series'), draw()
    return [all.length === 0 ? quiet('No series found.') : table('Series', [
      ['Series', each => make('button', { class: 'link key', onclick: async () => (chosen = told(each, 'series'), await draw(), reveal(drawing)) }, told(each, 'series'))],
    ], all), all.length === limit && quiet(`Showing the first ${limit}. `, make('button', { class: 'link', onclick: () => begin(limit * 5, start) }, 'Show more'))]
  })
  show(place,
    make('form', { class: 'row', onsubmit: submit(begin) }, chooser, field('Series prefix', prefix), make('button', {}, 'Show'), field('Time range', span)),
    make('div', { class: 'two' }, make('div', { class: 'beside tall' }, panel('Chart', drawing)), panel('Series', names)))
  begin()
}
