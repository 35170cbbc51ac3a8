// Backups: the last one of each table, those at each target, schedules, and new ones.

import { get, query } from '/console/api.js'
import { edits, expectSame, giveOrder, withCommands } from '/console/dialog.js'
import { choice, input, make, named, panel, quiet, table, tick } from '/console/dom.js'
import { live } from '/console/live.js'
import { listTables, noTable } from '/console/tables.js'
import { ago, bytes, count, duration, interval, moment, some, withWarnings } from '/console/words.js'

/** A list of a target costs requests there. It is read again after this time, or when the history has changed. */
const LISTED_MS = 60_000

let listed = { history: '', until: 0, found: [] }

/** The targets that the cluster uses, and what lies there. One that cannot be read has an error. */
async function targets() {
  const [log, schedules, status] = await Promise.all([get('backups/log'), get('backups/schedules'), get('status')])
  const urls = [...new Set([...schedules, ...log].map(each => each.url))]
  const history = JSON.stringify([urls, log.map(({ job, state }) => [job, state])])
  if (history !== listed.history || Date.now() > listed.until) {
    const list = url => get(`backups${query({ to: encodeURIComponent(url) })}`).then(backups => ({ url, backups }), error => ({ url, backups: [], error: error.message }))
    const found = await Promise.all(urls.map(list))
    listed = { history, until: found.some(({ error }) => error) ? 0 : Date.now() + LISTED_MS, found }
  }
  return { found: listed.found, log, schedules, cluster: status.cluster_id, standby: status.standby, drills: status.drills }
}

const ROLES = { source: 'Source', demoting: 'Source, demoting', restoring: 'Standby, restoring', following: 'Standby' }

/**
 * The role of the cluster in its timeline, its lag, and what it waits for.
 * @param {{ state: string, timeline: string, lag_ms: number | null, waits_for: string | null } | null} [standby] That field of `GET /v1/status`.
 * @returns {HTMLElement | null}
 */
export function roleOf(standby) {
  if (!standby) return null
  const { state, timeline, lag_ms: lag, waits_for: cause } = standby
  const behind = lag === null ? '' : `, ${state === 'source' || state === 'demoting' ? 'backup lag' : 'lag'} ${duration(lag)}`
  return make('p', { class: 'facts' }, make('b', {}, ROLES[state] ?? state), `: timeline ${timeline}${behind}.`, cause && [' Waiting: ', withCommands(cause), '.'])
}

/** When a drill has last proven that each target can be restored. */
const proofs = drills => drills.length === 0 ? quiet('Last proven restore: none. Run ', make('code', {}, 'ebla backup drill'), ' to prove one.') : drills.map(drill => make('p', {},
  'Last proven restore from ', make('span', { class: 'key' }, drill.url), ': ',
  drill.proven_ms ? `${ago(drill.proven_ms)}, ${some(drill.tables, 'table')} and ${some(drill.rows, 'row')}.` : 'none.',
  drill.only_tables.length > 0 && ` Only ${drill.only_tables.join(', ')}.`,
  drill.skipped.length > 0 && ` Not compared: ${drill.skipped.map(each => each.table).join(', ')}.`,
  drill.failed_ms && make('span', { class: 'failed' }, ` A drill failed ${ago(drill.failed_ms)}: ${drill.error}`)))

/** Shows when each table was last backed up. A backup of an earlier table with its name does not count. */
export const showLastBackups = place => live(place, () => Promise.all([listTables(), targets()]), ([tables, { found, cluster, drills }]) => {
  const whole = found.flatMap(({ backups }) => backups).filter(backup => backup.state === 'complete' && backup.cluster_id === cluster)
  const last = oid => Math.max(0, ...whole.filter(backup => backup.table_oids.includes(oid)).map(backup => Date.parse(backup.time)))
  const unread = found.filter(({ error }) => error)
  return tables.length === 0 ? noTable() : [
    table('Last backups', [
      ['Table', ({ name }) => make('b', {}, name)],
      ['Last backup', ({ oid }) => last(oid) ? ago(last(oid)) : make('span', { class: 'state warn' }, unread.length ? 'unknown' : 'none')],
    ], tables),
    unread.map(({ url }) => make('p', { class: 'failed key' }, `Cannot read ${url}.`)),
    proofs(drills),
  ]
}, 15)

const forTarget = (verb, what, onclick) => make('button', { id: `${verb} ${what}`.replaceAll(' ', '-'), onclick }, verb, make('span', { class: 'unseen' }, ` ${what}`))

/** The part of the operations page about backups. */
export const openBackups = place => live(place, targets, ({ found, log, schedules, cluster, standby, drills }) => [
  make('p', { class: 'buttons' }, make('button', { class: 'strong', onclick: () => create(found[0]?.url) }, 'Back up now'),
    make('button', { onclick: () => schedule(found[0]?.url) }, 'New schedule')),
  roleOf(standby),
  panel('Proven restores', proofs(drills)),
  schedules.length > 0 && panel('Schedules', table('Schedules', [
    ['Target', each => [make('span', { class: 'key' }, each.url), each.error && make('p', { class: 'failed' }, each.error)]],
    ['Interval', each => interval(each.every_s)],
    ['Tables', each => each.tables.join(', ') || 'all', 'wide'],
    ['Continuous', each => each.continuous ? 'yes' : 'no', 'wide'],
    ['Next run', each => each.next_ms ? moment(each.next_ms) : '–', 'wide'],
    ['Retained', each => count(each.keep), 'number wide'],
    ['Failures', each => count(each.failures), 'number'],
    ['', each => make('span', { class: 'buttons' }, forTarget('Change', `the schedule for ${each.url}`, () => schedule(each.url)), forTarget('Remove', `the schedule for ${each.url}`, () => unschedule(each)))],
  ], schedules)),
  found.map(({ url, backups, error }) => panel(url, error ? make('p', { class: 'failed' }, error) : backups.length === 0 ? quiet('No completed backups at this target.')
    : table(`Backups at ${url}`, [
      ['Backup', each => [make('b', {}, each.id), each.cluster_id && each.cluster_id !== cluster ? ` of another cluster (${each.cluster_id.slice(0, 8)})` : '']],
      ['As of', each => each.time ? moment(Date.parse(each.time)) : '–'],
      ['Tables', each => tablesOf(each).join(', ')],
      ['Size', each => each.state !== 'complete' ? each.state : `${some(each.rows, 'row')}, ${bytes(each.bytes)}`, 'wide'],
      ['', each => each.state === 'complete' && forTarget('Restore', each.id, () => restore(url, each))],
    ], backups.toReversed()))),
  panel('History', log.length === 0 ? quiet('No backups yet.') : table('Backup history', [
    ['Started', each => moment(each.started_ms)],
    ['Operation', each => `${each.kind} ${each.id}`],
    ['State', each => make('span', { class: `state ${each.state === 'done' ? 'good' : each.state === 'running' ? 'warn' : 'bad'}` }, each.state)],
    ['Started by', each => each.by, 'wide'],
    ['Error', each => each.error ?? '', 'wide'],
  ], log.toReversed())),
], 3)

const tablesOf = backup => (backup.tables ?? []).filter(name => !name.endsWith(':'))

/** Where backups go. */
const target = (value = '') => input('backup-to', { name: 'to', value, required: true })

const TARGETS = 's3://BUCKET/PREFIX or file:///DIRECTORY. Every server needs access to it.'

/** The cluster stores a target without a final slash. */
const scheduleOf = (schedules, url) => schedules.find(each => each.url === url.trim().replace(/\/+$/, ''))

/** The fields of a schedule that the inputs show. */
const SCHEDULED = { every: 'every_s', keep: 'keep', table: 'tables', encrypt: 'encrypted' }

/** Sets the schedule of a target. If it has one, the form shows that, and sends only what is changed. */
async function schedule(url) {
  const [schedules, to] = [await get('backups/schedules'), target(url)]
  const every = input('backup-every', { name: 'every', required: true })
  const keep = input('backup-keep', { name: 'keep', type: 'number', min: 1, required: true })
  const [tables, sealed, consent] = [input('backup-tables', { name: 'table' }), named('encrypt', tick('backup-sealed')), named('yes', tick('backup-fewer'))]
  const remark = make('span', {})
  let [known, edited] = [null, null]
  const fill = () => {
    const found = scheduleOf(schedules, to.value)
    if (found === known) return
    known = found
    every.value = interval(known?.every_s ?? 86_400)
    keep.value = known?.keep ?? 7
    tables.value = known?.tables.join(', ') ?? ''
    sealed.checked = known?.encrypted ?? false
    edited = edits([every, keep, tables, sealed])
    remark.textContent = known ? 'This target has a schedule, which is shown. Only what you change is saved.' : 'The first backup starts at once. Each target can have one schedule.'
  }
  to.addEventListener('input', fill)
  fill()
  const fields = () => {
    const { table: names, encrypt, ...rest } = known ? edited() : { every: every.value, keep: keep.value, ...edited() }
    const chosen = names?.split(',').map(name => name.trim()).filter(Boolean)
    return { to: to.value, ...rest, table: chosen, all_tables: chosen?.length === 0, encrypt, no_encrypt: encrypt === false, yes: consent.checked, escaped: false }
  }
  giveOrder({
    control: 'schedule.set',
    title: 'Backup schedule',
    intro: remark,
    fields: [['Target', to, TARGETS], ['Interval', every, 'For example 15m, 6h or 1d.'], ['Backups to keep', keep], ['Tables', tables, 'Names with commas between them. Leave empty for all.'],
      ['Encrypt the files with the backup key', sealed], ['Allow deleting older backups', consent]],
    verb: 'Schedule',
    order: () => ({ path: 'backups/schedules', fields: fields() }),
    expect: async () => expectSame(known, scheduleOf(await get('backups/schedules'), to.value), ['url', ...Object.keys(edited()).map(name => SCHEDULED[name])]),
    done: () => 'Schedule saved.',
  })
}

const unschedule = known => giveOrder({
  control: 'schedule.remove',
  title: 'Remove a schedule',
  intro: `Scheduled backups to ${known.url} stop. Existing backups are kept.${known.continuous ? ' The timeline ends, and its standbys get no further changes.' : ''}`,
  verb: 'Remove',
  order: () => ({ path: 'backups/schedules', method: 'DELETE', fields: { to: known.url } }),
  expect: async () => expectSame(known, scheduleOf(await get('backups/schedules'), known.url), ['continuous', ...Object.values(SCHEDULED)]),
  done: () => 'Schedule removed.',
})

async function create(url) {
  const [to, what] = [target(url), named('table', choice('backup-table', [['', 'All tables'], ...(await listTables()).map(({ name }) => name)]))]
  giveOrder({
    control: 'backup.create',
    title: 'Back up now',
    intro: 'The cluster stays online. The backup includes every write acknowledged before it starts.',
    fields: [['Target', to, TARGETS], ['Tables', what]],
    verb: 'Back up',
    order: () => ({ path: 'backups', fields: { to: to.value, table: what.value || false, escaped: false } }),
    done: ({ id, warnings = [] }) => withWarnings(`Backup ${id} started.`, warnings),
  })
}

function restore(url, backup) {
  const what = named('table', choice('restore-table', tablesOf(backup), '', () => (name.value = `${what.value}-restored`)))
  const name = input('restore-as', { name: 'as', required: true, value: `${what.value}-restored` })
  giveOrder({
    control: 'backup.restore',
    title: `Restore from ${backup.id}`,
    intro: `The table is restored as of ${moment(Date.parse(backup.time))} into a new table. Existing tables are not changed.`,
    fields: [['Table', what], ['New name', name]],
    verb: 'Restore',
    order: () => ({ path: 'backups:restore', fields: { from: url, id: backup.id, table: what.value, as: name.value !== what.value && name.value, escaped: false } }),
    done: ({ job, warnings }) => withWarnings(`Job ${job} is restoring ${name.value}.`, warnings),
  })
}
