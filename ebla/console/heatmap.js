// The heat map: times across, ranges of keys down, bright where requests are.

import { get, query } from '/console/api.js'
import { timeAxis } from '/console/chart.js'
import { make, show } from '/console/dom.js'
import { told } from '/console/bytes.js'
import { bytes, clock, count, duration } from '/console/words.js'

/** What the colour may show, with the rate of a range at a time. */
export const MEASURES = {
  requests: { name: 'requests', rate: (range, at) => range.reads_per_s[at] + range.writes_per_s[at] },
  reads: { name: 'reads', rate: (range, at) => range.reads_per_s[at] },
  writes: { name: 'writes', rate: (range, at) => range.writes_per_s[at] },
  bytes: { name: 'bytes', rate: (range, at) => range.bytes_per_s[at] },
}

/** The colour follows this power of the rate, so that quiet ranges are visible next to busy ones. */
const GAMMA = 0.4

/** The names of system tables begin with this. */
const SYSTEM_PREFIX = 'ebla.'

/**
 * Removes the ranges of system tables, and their requests from the totals.
 * @param {Record<string, (number | null)[]> & { ranges: { table: string }[] }} history
 */
function dropSystemTables(history) {
  const system = history.ranges.filter(range => range.table.startsWith(SYSTEM_PREFIX))
  history.ranges = history.ranges.filter(range => !system.includes(range))
  for (const name of ['reads_per_s', 'writes_per_s', 'bytes_per_s']) {
    history[name] = history[name].map((total, at) => {
      const rest = system.reduce((sum, range) => sum - range[name][at], total)
      // Rates are rounded, so an idle cluster can have a small rest.
      return total && (rest > 0.02 ? rest : 0)
    })
  }
}

/**
 * Fetches the load history without the slots before the first measurement, so that the data fills the time axis.
 * @param {{ by_minute: boolean, table?: string }} fields
 * @returns {Promise<object>} The answer of `GET /v1/heat/history`.
 */
export async function loadHistory(fields) {
  const history = await get(`heat/history${query(fields)}`)
  dropSystemTables(history)
  const unused = Math.max(0, history.reads_per_s.findIndex(sum => sum !== null))
  const rates = [history, ...history.ranges].flatMap(each => [each.reads_per_s, each.writes_per_s, each.bytes_per_s])
  const latencies = [history.read_us, history.write_us].flatMap(Object.values)
  for (const slots of [history.times, ...rates, ...latencies, ...history.servers.map(server => server.requests_per_s)]) slots.splice(0, unused)
  return history
}

/** The keys of a range, for people. */
export function keysOf(range) {
  const [from, to] = [told(range, 'from'), told(range, 'to')]
  if (from === '' && range.to === null) return 'all keys'
  return range.to === null ? `${from} to (end)` : `${from || '(start)'} to ${to}`
}

/** Draws cells: rows of rates, null where nothing was watched. */
export function paint(canvas, cells) {
  const style = getComputedStyle(canvas)
  const colours = [0, 1, 2, 3, 4, 5].map(step => style.getPropertyValue(`--heat-${step}`).trim()).map(parse)
  const scale = window.devicePixelRatio || 1
  const [width, height] = [canvas.clientWidth, canvas.clientHeight].map(length => Math.round(length * scale))
  if (!width || !height) return
  Object.assign(canvas, { width, height })
  const context = canvas.getContext('2d')
  const most = Math.max(...cells.flat(), 1e-9)
  const edge = (at, of, length) => Math.round(at / of * length)
  cells.forEach((row, y) => row.forEach((rate, x) => {
    const [left, top] = [edge(x, row.length, width), edge(y, cells.length, height)]
    context.fillStyle = rate === null ? style.getPropertyValue('--unseen') : mix(colours, (rate / most) ** GAMMA)
    context.fillRect(left, top, edge(x + 1, row.length, width) - left, edge(y + 1, cells.length, height) - top)
  }))
}

const parse = colour => [1, 3, 5].map(at => parseInt(colour.slice(at, at + 2), 16))

function mix(colours, part) {
  const place = Math.min(part, 0.9999) * (colours.length - 1)
  const [one, other] = [colours[Math.floor(place)], colours[Math.floor(place) + 1]]
  return `rgb(${one.map((value, at) => Math.round(value + (other[at] - value) * (place % 1))).join(' ')})`
}

/**
 * The legend of the colours, with the rates at its start, middle and end.
 * @param {number} most The highest rate on the map.
 * @param {keyof typeof MEASURES} measure
 * @returns {HTMLElement}
 */
function colourScale(most, measure) {
  const format = measure === 'bytes' ? bytes : count
  return make('small', { class: 'colours' }, `${MEASURES[measure].name}/s`,
    make('span', { class: 'ramp' }, [0, 0.5, 1].map(part => make('span', {}, format(most * part ** (1 / GAMMA))))))
}

/** A map that can be pointed at and walked through by keys. `onpick` gets the range and the place of the time. */
export function heatMap(onpick) {
  const canvas = make('canvas', { tabindex: 0, role: 'application', 'aria-label': 'Heat map. Use the arrow keys to select a cell, and Enter to open it.', 'aria-describedby': 'heat-spot' })
  const names = make('div', { class: 'heat-names', 'aria-hidden': 'true' })
  const [times, key] = [make('div', { class: 'heat-times' }), make('div', { class: 'heat-key' })]
  const cursor = make('div', { class: 'heat-cursor', hidden: true })
  const spot = make('output', { class: 'heat-spot', id: 'heat-spot' })
  const element = make('div', { class: 'heat' }, names, make('div', { class: 'heat-field' }, canvas, cursor), times, key, spot)
  let [history, measure, place] = [null, 'requests', null]

  const redraw = () => {
    if (!history?.ranges.length) return
    const { rate } = MEASURES[measure]
    const isSeen = history.reads_per_s.map(sum => sum !== null)
    const cells = history.ranges.map(range => isSeen.map((seen, at) => seen ? rate(range, at) : null))
    paint(canvas, cells)
    show(names, nameRows(history.ranges, canvas.clientHeight || 420))
    show(times, timeAxis(history))
    show(key, make('small', {}, `Local time, in steps of ${duration(history.slot_ms)}`), colourScale(Math.max(...cells.flat()), measure))
    point()
  }

  const point = () => {
    cursor.hidden = !place || !history?.ranges[place.row] || place.column >= history.times.length
    if (cursor.hidden) return show(spot, 'Select a cell for details.')
    const [columns, rows, range] = [history.times.length, history.ranges.length, history.ranges[place.row]]
    for (const [side, value] of Object.entries({ left: place.column / columns, top: place.row / rows, width: 1 / columns, height: 1 / rows })) {
      cursor.style.setProperty(side, `${value * 100}%`)
    }
    const at = place.column
    show(spot, make('b', {}, range.table), ' ', make('span', { class: 'key' }, keysOf(range)), ` at ${clock(history.times[at])}: `,
      history.reads_per_s[at] === null ? 'no data'
        : `${count(range.reads_per_s[at])} reads/s, ${count(range.writes_per_s[at])} writes/s, ${bytes(range.bytes_per_s[at])}/s`)
  }

  const under = event => {
    const { left, top, width, height } = canvas.getBoundingClientRect()
    const at = (offset, length, of) => Math.max(0, Math.min(of - 1, Math.floor(offset / length * of)))
    return { column: at(event.clientX - left, width, history.times.length), row: at(event.clientY - top, height, history.ranges.length) }
  }
  const pick = () => place && !cursor.hidden && onpick(history.ranges[place.row], place.column)
  const moves = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] }
  canvas.addEventListener('pointermove', event => history?.ranges.length && (place = under(event), point()))
  canvas.addEventListener('click', event => history?.ranges.length && (place = under(event), point(), pick()))
  canvas.addEventListener('keydown', event => {
    if (!history?.ranges.length) return
    if (event.key === 'Enter') return pick()
    const move = moves[event.key]
    if (!move) return
    event.preventDefault()
    place ??= { column: history.times.length, row: 0 }
    const within = (value, of) => Math.max(0, Math.min(of - 1, value))
    place = { column: within(place.column + move[0], history.times.length), row: within(place.row + move[1], history.ranges.length) }
    point()
  })

  const watching = new ResizeObserver(() => redraw())
  watching.observe(canvas)
  const scheme = matchMedia('(prefers-color-scheme: dark)')
  scheme.addEventListener('change', redraw)

  return {
    element,
    set(next, what) {
      [history, measure] = [next, what]
      element.classList.toggle('is-empty', !next.ranges.length)
      redraw()
      if (!next.ranges.length) show(spot, 'No requests yet. The heat map appears with the first reads or writes.')
    },
    /** Puts the cursor on a range, as a click would. */
    open(range) {
      place = { row: history.ranges.indexOf(range), column: newest(history) }
      point()
      pick()
    },
    close() {
      watching.disconnect()
      scheme.removeEventListener('change', redraw)
    },
  }
}

/** The place of the last time with rates. */
export function newest(history) {
  return Math.max(0, history.reads_per_s.findLastIndex(sum => sum !== null))
}

/** Names beside the rows, as many as there is room for. A line begins each tablet. */
function nameRows(ranges, height) {
  const room = Math.ceil(ranges.length * 16 / height)
  let [free, tablet, named] = [0, null, null]
  return ranges.flatMap((range, at) => {
    const [isTablet, hasRoom, isNew] = [range.tablet !== tablet, at >= free, range.table !== named]
    tablet = range.tablet
    if (!isTablet && !hasRoom) return []
    if (hasRoom) [free, named] = [at + room, range.table]
    return [make('span', { class: isTablet && 'begins-tablet', style: { top: `${at / ranges.length * 100}%` } },
      hasRoom && [isNew && make('b', {}, `${range.table} `), told(range, 'from')])]
  })
}

/** The busiest ranges at a time, with their part of all requests. */
export function busiest(history, at, measure = 'requests') {
  const { rate } = MEASURES[measure]
  const all = history.ranges.reduce((sum, range) => sum + rate(range, at), 0)
  const found = history.ranges.map(range => ({ range, rate: rate(range, at), part: rate(range, at) / (all || 1) }))
  return found.filter(each => each.rate > 0).sort((one, other) => other.rate - one.rate)
}
