// What a hot spot of the heat map is: a busy key, rows that are added in order, or a scan. Each has its own shape.

import { bytesOf, told } from '/console/bytes.js'
import { make } from '/console/dom.js'
import { busiest, paint } from '/console/heatmap.js'

export const SHAPES = {
  key: {
    name: 'Hot key or range (a line)',
    advice: 'One range gets most requests. A split helps unless they are for a single key. In that case, read it from all copies: see “A key is hot” in the runbook.',
    cell: (x, y) => (y === 5 ? 60 : 0) + ((x * 7 + y * 3) % 5 === 0 ? 2 : 0),
  },
  steps: {
    name: 'Sequential writes (steps)',
    advice: 'Increasing keys, such as timestamps, send all writes to one tablet. Prefix the keys with a hash.',
    cell: (x, y) => (Math.floor(x / 2) === y ? 50 : 0) + ((x * 5 + y) % 7 === 0 ? 1.5 : 0),
  },
  scan: {
    name: 'Scan (a column)',
    advice: 'A client reads all keys in order, as an export does. No action is needed.',
    cell: (x, y) => (x === 9 || x === 10 ? 30 : 0) + ((x * 3 + y * 5) % 6 === 0 ? 2 : 0),
  },
}

/** An example of each shape. */
export function examples() {
  const pictures = Object.values(SHAPES).map(({ name, advice, cell }) => {
    const canvas = make('canvas', { role: 'img', 'aria-label': name })
    const cells = Array.from({ length: 11 }, (_, y) => Array.from({ length: 22 }, (_, x) => cell(x, y)))
    const watching = new ResizeObserver(() => canvas.isConnected ? paint(canvas, cells) : watching.disconnect())
    watching.observe(canvas)
    return make('figure', {}, canvas, make('figcaption', {}, make('b', {}, name), make('span', {}, advice)))
  })
  return make('div', { class: 'examples' }, pictures)
}

/** Where keys lie between the first and the last of them, from 0 to 1. Each byte is a digit among those that occur at its position. */
function positions(keys) {
  const digits = Array.from({ length: Math.max(...keys.map(key => key.length)) }, (_, at) => [...new Set(keys.map(key => key[at] ?? -1))])
  const scales = digits.map(seen => {
    const [least, most] = [Math.min(...seen.filter(byte => byte >= 0)), Math.max(...seen)]
    if (seen.length === 1) return [least, 1]
    return least >= 48 && most <= 57 ? [48, 10] : [least, most - least + 1]
  })
  const places = keys.map(key => scales.reduceRight((rest, [least, base], at) => (Math.max(0, (key[at] ?? 0) - least) + rest) / base, 0))
  return places.map(place => (place - places[0]) / (places.at(-1) - places[0] || 1))
}

/**
 * The range of keys that gets far more than its share of the requests at a time, with its `part` of them, or none.
 * The rows of the map have about the same load, so a hot range is a run of narrow rows.
 */
export function hotRange(history, at) {
  const parts = new Map(busiest(history, at).map(({ range, part }) => [range, part]))
  let best = null
  for (const ranges of Map.groupBy(history.ranges, range => range.table).values()) {
    const starts = positions(ranges.map(range => bytesOf(told(range, 'from'))))
    for (let first = 0; first < ranges.length; first++) {
      let part = 0
      for (let last = first; last < ranges.length; last++) {
        part += parts.get(ranges[last]) ?? 0
        const width = (starts[last + 1] ?? 1) - starts[first]
        const excess = first === last && part >= 0.2 ? part : part >= 0.3 && last < ranges.length - 1 ? part - 3 * width : 0
        if (excess > (best?.excess ?? 0.19)) best = { excess, part, rows: ranges.slice(first, last + 1) }
      }
    }
  }
  if (!best) return null
  const { part, rows } = best
  return { part, rows, table: rows[0].table, from: told(rows[0], 'from'), to: rows.at(-1).to && told(rows.at(-1), 'to'), escaped: true }
}

/** The shape around a spot; none when it is no clear one. */
export function shapeOf(history, range, at) {
  const ranges = history.ranges.filter(each => each.table === range.table)
  const rates = (each, time) => each.reads_per_s[time] + each.writes_per_s[time]
  const sum = time => ranges.reduce((sum, each) => sum + rates(each, time), 0)
  const times = Array.from({ length: 6 }, (_, back) => at - back).filter(time => time >= 0 && history.reads_per_s[time])
  const busy = times.filter(time => rates(range, time) > 0.4 * sum(time))
  if (busy.length >= Math.min(3, times.length) && busy.includes(at) && times.length > 1) return 'key'
  const top = time => ranges.reduce((best, each, row) => each.writes_per_s[time] > ranges[best].writes_per_s[time] ? row : best, 0)
  const tops = times.filter(time => ranges[top(time)].writes_per_s[time] > 0).map(top)
  const climbs = tops.slice(1).filter((row, index) => row < tops[index]).length
  if (climbs >= 3 && climbs >= tops.length - 2) return 'steps'
  if (hotRange(history, at)?.rows.includes(range)) return 'key'
  const touched = ranges.filter(each => each.reads_per_s[at] > 0).length
  const usual = times.slice(1).map(sum).sort((one, other) => one - other)[Math.floor((times.length - 1) / 2)] ?? 0
  const isEven = Math.max(...ranges.map(each => rates(each, at))) < 0.3 * sum(at)
  return ranges.length >= 6 && touched >= 0.8 * ranges.length && isEven && sum(at) > 3 * usual ? 'scan' : null
}
