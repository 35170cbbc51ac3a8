// Series of measurements: their names, and how one went.

import { get, query, tablePath } from '/console/api.js'
import { bytesOf, percent, told } from '/console/bytes.js'
import { STEPS_MS, chart } from '/console/chart.js'
import { attempt, choice, field, input, make, panel, quiet, repeat, reveal, show, submit, table } from '/console/dom.js'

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

const short = new Intl.NumberFormat('en', { maximumSignificantDigits: 5 })
const scientific = new Intl.NumberFormat('en', { maximumSignificantDigits: 3, notation: 'scientific' })

/**
 * A value of a series. Its unit is unknown.
 * @param {number} value
 * @returns {string}
 */
const format = value => (value !== 0 && (Math.abs(value) >= 1e9 || Math.abs(value) < 1e-4) ? scientific : short).format(value)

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
  const [names, drawing] = [make('div', { class: 'waits' }), make('div', { role: 'status' })]
  let chosen = null

  const draw = () => attempt(drawing, async () => {
    if (chosen === null) return show(drawing, quiet('Select a series.'))
    const { since, step_ms } = SPANS[span.value]
    const [wanted, wantedSpan] = [chosen, span.value]
    const found = await aggregates(`${tablePath(name)}/points${query({ series: percent(bytesOf(wanted)), since })}`, step_ms)
    if (wanted !== chosen || wantedSpan !== span.value) return
    // Points may have several values: the first one is drawn. Infinite ones are texts.
    const values = what => found.steps.map(step => [step?.[what]].flat()[0]).map(value => Number.isFinite(value) ? value : null)
    show(drawing, make('h3', { class: 'key' }, wanted), found.times.length === 0 ? quiet('No points in this time range.')
      : chart(wanted, found, [{ name: 'max', values: values('max'), kind: 'second' }, { name: 'average', values: values('avg'), kind: 'first' }], format))
  })
  const begin = () => attempt(names, async () => {
    const all = await get(`${tablePath(name)}/series${query({ prefix: percent(bytesOf(prefix.value)), limit: NAMES })}`)
    show(names, all.length === 0 ? quiet('No series found.') : table('Series', [
      ['Series', each => make('button', { class: 'link key', onclick: async () => (chosen = told(each, 'series'), await draw(), reveal(drawing)) }, told(each, 'series'))],
    ], all), all.length === NAMES && quiet(`Showing the first ${NAMES}.`))
    if (chosen === null && all.length) chosen = told(all[0], 'series'), await draw()
  })
  show(place,
    make('form', { class: 'row', onsubmit: submit(begin) }, chooser, field('Series prefix', prefix), make('button', {}, 'Show'), field('Time range', span)),
    make('div', { class: 'two' }, make('div', { class: 'beside tall' }, panel('Chart', drawing)), panel('Series', names)))
  begin()
  return repeat(15, draw)
}
