// What the tables hold: rows, files, messages or measurements.

import { get } from '/console/api.js'
import { listNonTables } from '/console/catalog.js'
import { openCells } from '/console/cells.js'
import { attempt, choice, field, make, show } from '/console/dom.js'
import { openFiles } from '/console/files.js'
import { openLog } from '/console/log.js'
import { openRedis } from '/console/redis.js'
import { openSeries } from '/console/series.js'
import { noTable } from '/console/tables.js'
import { openTable, openView } from '/console/typed.js'

export const title = 'Data'

const PARTS = { files: openFiles, log: openLog, redis: openRedis, series: openSeries, view: openView, wide: openCells }

export function open(place, _, fields) {
  const only = choice('table', [], '', () => {
    history.pushState(null, '', `#/data?table=${encodeURIComponent(only.value)}`)
    turn(new URLSearchParams())
  })
  const [inside, chooser] = [make('div', { class: 'stack waits' }), field('Table', only)]
  let [tables, end, isClosed] = [[], null, false]
  const turn = fields => {
    end?.()
    const chosen = tables.find(({ name }) => name === only.value)
    end = chosen ? (PARTS[chosen.shape] ?? openTable)(inside, chosen.name, fields, chooser) : show(inside, noTable())
  }
  show(place, make('h1', { class: 'unseen' }, 'Data'), inside)
  attempt(inside, async () => {
    const [all, { views, hidden }] = await Promise.all([get('tables'), listNonTables()])
    // A link from another page can name the table of a sequence.
    const stored = all.filter(({ name }) => name === fields.get('table') || !hidden.includes(name))
    const derived = views.map(name => ({ name, shape: 'view' }))
    const option = ({ name }) => make('option', { value: name, selected: name === fields.get('table') }, name)
    tables = [...stored, ...derived]
    only.append(...stored.map(option))
    if (views.length) only.append(make('optgroup', { label: 'Views' }, derived.map(option)))
    if (!isClosed) turn(fields)
  })
  return () => (isClosed = true, end?.())
}
