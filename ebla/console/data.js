// What the tables hold: rows, files, messages or measurements.

import { listNonTables } from '/console/catalog.js'
import { openCells } from '/console/cells.js'
import { choice, field, make, show } from '/console/dom.js'
import { openFiles } from '/console/files.js'
import { cannotAsk } from '/console/live.js'
import { openLog } from '/console/log.js'
import { openRedis } from '/console/redis.js'
import { openSeries } from '/console/series.js'
import { prefixOf } from '/console/session.js'
import { listTables, noTable } from '/console/tables.js'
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
    const name = fields.get('table') ?? only.value
    const chosen = tables.find(each => each.name === name)
    if (!fields.has('prefix')) fields.set('prefix', prefixOf(name))
    if (!chosen) only.selectedIndex = -1
    const missing = make('p', { class: 'failed', role: 'alert' }, `No such table: ${name}. It does not exist, or your token has no right to it.`)
    end = chosen ? (PARTS[chosen.shape] ?? openTable)(inside, name, fields, chooser) : show(inside, tables.length > 0 && make('div', { class: 'row' }, chooser), name ? missing : noTable())
  }
  const begin = async () => {
    const [all, { views, hidden }] = await Promise.all([listTables(), listNonTables()])
    // A link from another page can name the table of a sequence.
    const stored = all.filter(({ name }) => name === fields.get('table') || !hidden.includes(name))
    const derived = views.map(name => ({ name, shape: 'view' }))
    const option = ({ name }) => make('option', { value: name, selected: name === fields.get('table') }, name)
    tables = [...stored, ...derived]
    show(only, stored.map(option), views.length > 0 && make('optgroup', { label: 'Views' }, derived.map(option)))
    if (!isClosed) turn(fields)
  }
  const retry = () => isClosed || begin().catch(error => (show(inside, cannotAsk(error)), setTimeout(retry, 5_000)))
  show(place, make('h1', { class: 'unseen' }, 'Data'), inside)
  retry()
  return () => (isClosed = true, end?.())
}
