// What a hot spot of the heat map is: a busy key, rows that are added in order, or a scan. Each has its own shape.

import { make } from '/console/dom.js'
import { paint } from '/console/heatmap.js'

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
  const touched = ranges.filter(each => each.reads_per_s[at] > 0).length
  const usual = times.slice(1).map(sum).sort((one, other) => one - other)[Math.floor((times.length - 1) / 2)] ?? 0
  const isEven = Math.max(...ranges.map(each => rates(each, at))) < 0.3 * sum(at)
  return ranges.length >= 6 && touched >= 0.8 * ranges.length && isEven && sum(at) > 3 * usual ? 'scan' : null
}
