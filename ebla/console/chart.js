// Line charts over time, and the time axis that they share with the heat map.

import { draw, make, quiet, show } from '/console/dom.js'
import { clock, day, duration } from '/console/words.js'

const [WIDTH, HEIGHT] = [600, 120]
const [MINUTE_MS, HOUR_MS, DAY_MS] = [60_000, 3_600_000, 86_400_000]

/** Round lengths of time in milliseconds, shortest first. */
export const STEPS_MS = [
  ...[1, 2, 5, 10, 15, 30].map(seconds => seconds * 1_000),
  ...[1, 2, 5, 10, 15, 30].map(minutes => minutes * MINUTE_MS),
  ...[1, 2, 3, 6, 12, 24, 48].map(hours => hours * HOUR_MS),
]

/**
 * The most intervals of a time axis whose labels fit on a phone. Labels with seconds are wider.
 * @param {number} step_ms
 * @returns {number}
 */
const intervalsMax = step_ms => step_ms < MINUTE_MS ? 3 : 4

/**
 * Consecutive intervals of time.
 * @typedef {object} Slots
 * @property {number[]} times When each one starts, in milliseconds since 1970.
 * @property {number} slot_ms The length of each one.
 */

/**
 * One line of a chart.
 * @typedef {object} Line
 * @property {string} name
 * @property {(number | null)[]} values One for each slot; null where there is no data.
 * @property {'first' | 'second'} kind Its colour.
 */

/**
 * Labels at round local times, for a plot that spans exactly these slots.
 * @param {Slots} slots At least one.
 * @returns {HTMLElement}
 */
export function timeAxis({ times, slot_ms: slot }) {
  const [begin, length] = [times[0], times.length * slot]
  const step = STEPS_MS.find(step => step >= slot && length <= step * intervalsMax(step)) ?? length
  const zone = new Date(begin).getTimezoneOffset() * MINUTE_MS
  const ticks = []
  for (let time = Math.ceil((begin - zone) / step) * step + zone; time <= begin + length; time += step) ticks.push(time)
  return make('div', { class: 'time-axis', 'aria-hidden': 'true' }, ticks.map(time => {
    const part = (time - begin) / length
    // Labels at the ends stay inside the plot.
    const place = part < 0.08 ? 'at-start' : part > 0.92 && 'at-end'
    const isDate = step >= DAY_MS || (step >= HOUR_MS && clock(time) === '00:00')
    return make('span', { class: place, style: { left: `${part * 100}%` } }, isDate ? day(time) : clock(time, step))
  }))
}

/**
 * A few round values, lowest first, that enclose zero and all of `values`.
 * @param {number[]} values
 * @returns {number[]}
 */
function scaleOf(values) {
  const [least, most] = [Math.min(...values, 0), Math.max(...values, 0)]
  const rough = most / 4 - least / 4 || 0.5
  const power = 10 ** Math.floor(Math.log10(rough))
  const step = power * ([1, 2, 5].find(factor => factor * power >= rough) ?? 10)
  const first = Math.floor(least / step)
  const intervals = Math.max(2, Math.ceil(most / step) - first)
  return Array.from({ length: intervals + 1 }, (_, at) => Number(((first + at) * step).toPrecision(12)))
}

/**
 * The SVG path of a line. A value holds for its whole slot, so each run of values reaches from the start of its first
 * slot to the end of its last. A single value is a horizontal line.
 * @param {(number | null)[]} values
 * @param {(value: number) => number} y
 * @returns {string}
 */
function pathOf(values, y) {
  return values.map((value, at) => {
    if (value === null) return ''
    const point = part => `${((at + part) / values.length * WIDTH).toFixed(1)} ${y(value).toFixed(1)}`
    const [isFirst, isLast] = [at - 1, at + 1].map(other => (values[other] ?? null) === null)
    return `${isFirst ? `M${point(0)}` : ''}L${point(0.5)}${isLast ? `L${point(1)}` : ''}`
  }).join('')
}

/**
 * A chart with a legend, a vertical scale and a time axis. The legend has the newest values, or those under the pointer.
 * @param {string} title For screen readers.
 * @param {Slots} slots
 * @param {Line[]} lines
 * @param {(value: number) => string} format Prints a value with its unit.
 * @returns {HTMLElement}
 */
export function chart(title, slots, lines, format) {
  const { times, slot_ms: slot } = slots
  const known = lines.flatMap(({ values }) => values.filter(value => value !== null))
  if (!known.length) return quiet('No data yet.')
  const scale = scaleOf(known)
  const y = value => HEIGHT - (value - scale[0]) / (scale.at(-1) - scale[0]) * HEIGHT
  const text = value => value === null ? '–' : format(value)
  const when = at => `${times.length * slot > DAY_MS ? `${day(times[at])} ` : ''}${clock(times[at], slot)}`
  const newest = Math.max(...lines.map(({ values }) => values.findLastIndex(value => value !== null)))
  const legend = make('p', { class: 'legend' })
  const tell = at => show(legend, lines.map(({ name, values, kind }) => make('span', { class: kind }, make('b', {}, text(values[at])), ` ${name}`)),
    make('small', {}, `at ${when(at)}`))
  tell(newest)

  const summary = lines.map(({ name, values }) => `${name} ${text(values[newest])}`).join(', ')
  const rule = draw('line', { y1: 0, y2: HEIGHT, class: 'rule', visibility: 'hidden' })
  const drawing = draw('svg', {
    viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: 'none', role: 'img',
    'aria-label': `${title} since ${when(0)}, between ${format(Math.min(...known))} and ${format(Math.max(...known))}. At ${when(newest)}: ${summary}`,
  }, scale.map(value => draw('line', { x1: 0, x2: WIDTH, y1: y(value), y2: y(value), class: 'grid' })),
  lines.map(({ values, kind }) => draw('path', { d: pathOf(values, y), class: kind })), rule)
  drawing.addEventListener('pointermove', event => {
    const { left, width } = drawing.getBoundingClientRect()
    const at = Math.max(0, Math.min(times.length - 1, Math.floor((event.clientX - left) / width * times.length)))
    const x = (at + 0.5) / times.length * WIDTH
    for (const [name, value] of [['x1', x], ['x2', x], ['visibility', 'visible']]) rule.setAttribute(name, value)
    tell(at)
  })
  drawing.addEventListener('pointerleave', () => (rule.setAttribute('visibility', 'hidden'), tell(newest)))
  return make('div', { class: 'chart' }, legend,
    make('div', { class: 'scale', 'aria-hidden': 'true' }, scale.toReversed().map(value => make('span', {}, format(value)))), drawing,
    timeAxis(slots), make('small', { class: 'axis-title' }, `Local time, in steps of ${duration(slot)}`))
}
