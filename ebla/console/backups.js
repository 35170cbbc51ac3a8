// Backups: the last one of each table, those at each target, schedules, and new ones.

import { get, order, query } from '/console/api.js'
import { giveOrder } from '/console/dialog.js'
import { choice, input, make, panel, quiet, show, table, tick } from '/console/dom.js'
import { noTable } from '/console/tables.js'
import { ago, bytes, count, duration, moment } from '/console/words.js'

/** The targets that the cluster uses, and what lies there. One that cannot be read has an error. */
async function targets() {
  const [log, schedules, status] = await Promise.all([get('backups/log'), get('backups/schedules'), get('status')])
  const urls = [...new Set([...schedules, ...log].map(each => each.url))]
  const found = await Promise.all(urls.map(async url => {
    const backups = await get(`backups${query({ to: encodeURIComponent(url) })}`).catch(error => ({ error: error.message }))
    return { url, backups: backups.error ? [] : backups, error: backups.error }
  }))
  return { found, log, schedules, cluster: status.cluster_id, standby: status.standby }
}

/** Servers write commands between backticks. */
export const withCommands = text => text.split(/`([^`]+)`/).map((part, at) => at % 2 ? make('code', {}, part) : part)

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

/** When each table was last backed up. */
export async function lastBackups() {
  const [tables, { found, cluster }] = await Promise.all([get('tables'), targets()])
  const whole = found.flatMap(({ backups }) => backups).filter(backup => backup.state === 'complete' && backup.cluster_id === cluster)
  const last = name => whole.filter(backup => backup.tables.includes(name)).map(backup => Date.parse(backup.time)).sort((one, other) => other - one)[0]
  if (!tables.length) return noTable()
  return table('Last backups', [
    ['Table', ({ name }) => make('b', {}, name)],
    ['Last backup', ({ name }) => last(name) ? ago(last(name)) : make('span', { class: 'state warn' }, 'none')],
  ], tables)
}

/** The part of the operations page about backups. */
export async function openBackups(place) {
  const { found, log, schedules, cluster, standby } = await targets()
  const again = () => openBackups(place)
  show(place,
    make('p', { class: 'buttons' }, make('button', { class: 'strong', onclick: () => create(found, again) }, 'Back up now'),
      make('button', { onclick: () => schedule(found, again) }, 'New schedule')),
    roleOf(standby),
    schedules.length > 0 && panel('Schedules', table('Schedules', [
      ['Target', each => make('span', { class: 'key' }, each.url)],
      ['Interval', each => duration(each.every_s * 1_000)],
      ['Continuous', each => each.continuous ? 'yes' : 'no'],
      ['Next run', each => each.next_ms ? moment(each.next_ms) : '–', 'wide'],
      ['Retained', each => count(each.keep), 'number wide'],
      ['Failures', each => count(each.failures), 'number'],
      ['', each => make('button', { onclick: () => unschedule(each, again) }, 'Remove', make('span', { class: 'unseen' }, ` the schedule for ${each.url}`))],
    ], schedules)),
    found.map(({ url, backups, error }) => panel(url, error ? make('p', { class: 'failed' }, error) : backups.length === 0 ? quiet('No completed backups at this target.')
      : table(`Backups at ${url}`, [
        ['Backup', each => [make('b', {}, each.id), each.cluster_id && each.cluster_id !== cluster ? ` of another cluster (${each.cluster_id.slice(0, 8)})` : '']],
        ['As of', each => each.time ? moment(Date.parse(each.time)) : '–'],
        ['Tables', each => (each.tables ?? []).join(', ')],
        ['Size', each => each.state !== 'complete' ? each.state : `${count(each.rows)} rows, ${bytes(each.bytes)}`, 'wide'],
        ['', each => each.state === 'complete' && make('button', { onclick: () => restore(url, each) }, 'Restore', make('span', { class: 'unseen' }, ` ${each.id}`))],
      ], backups.toReversed()))),
    panel('History', log.length === 0 ? quiet('No backups yet.') : table('Backup history', [
      ['Started', each => moment(each.started_ms)],
      ['Operation', each => `${each.kind} ${each.id}`],
      ['State', each => make('span', { class: `state ${each.state === 'done' ? 'good' : each.state === 'running' ? 'warn' : 'bad'}` }, each.state)],
      ['Started by', each => each.by, 'wide'],
      ['Error', each => each.error ?? '', 'wide'],
    ], log.toReversed())))
}

/** Where backups go. */
const target = found => input('backup-to', { value: found[0]?.url ?? '', required: true })

const TARGETS = 's3://BUCKET/PREFIX or file:///DIRECTORY. Every server needs access to it.'

function checkTarget(url) {
  if (!/^(s3|file):\/\/./.test(url)) throw new Error('The target must start with s3:// or file://.')
}

function schedule(found, done) {
  const to = target(found)
  const every = choice('backup-every', [['1h', '1 hour'], ['6h', '6 hours'], ['24h', '1 day'], ['168h', '1 week']], '24h')
  const keep = make('input', { id: 'backup-keep', type: 'number', min: 1, value: 7, required: true })
  const sealed = tick('backup-sealed')
  let keepsFewer = false
  giveOrder({
    title: 'New schedule',
    intro: 'The cluster runs these backups automatically. Each target can have one schedule.',
    fields: [['Target', to, TARGETS], ['Interval', every], ['Backups to keep', keep], ['Encrypt the files with the backup key', sealed]],
    verb: 'Schedule',
    check: async () => {
      checkTarget(to.value)
      const known = (await get('backups/schedules')).find(({ url }) => url === to.value)
      keepsFewer = Number(keep.value) < known?.keep
      if (keepsFewer) return `The existing schedule keeps ${known.keep} backups. All but the newest ${keep.value} will be deleted.`
      return known ? 'This will change the existing schedule for this target. Its other settings stay.' : 'The first backup will start immediately.'
    },
    run: async () => {
      await order('backups/schedules', { to: to.value, every: every.value, keep: Number(keep.value), encrypt: sealed.checked, yes: keepsFewer })
      done()
      return 'Schedule saved.'
    },
  })
}

function unschedule({ url, continuous }, done) {
  giveOrder({
    title: 'Remove a schedule',
    verb: 'Remove',
    check: () => `Scheduled backups to ${url} will stop. Existing backups are kept.${continuous ? ' The timeline ends, and its standbys get no further changes.' : ''}`,
    run: async () => {
      await get(`backups/schedules${query({ to: encodeURIComponent(url) })}`, { method: 'DELETE' })
      done()
      return 'Schedule removed.'
    },
  })
}

function create(found, done) {
  const to = target(found)
  const what = choice('backup-table', [['', 'All tables']])
  const fields = () => ({ to: to.value, ...what.value && { table: [what.value] } })
  let tables = []
  get('tables').then(all => (tables = all, what.append(...all.map(({ name }) => make('option', { value: name }, name)))), () => {})
  giveOrder({
    title: 'Back up now',
    intro: 'The cluster stays online. The backup includes every write acknowledged before it starts.',
    fields: [['Target', to, TARGETS], ['Tables', what]],
    verb: 'Back up',
    check: () => {
      checkTarget(to.value)
      const wanted = tables.filter(({ name }) => !what.value || name === what.value)
      return `${wanted.map(({ name }) => name).join(', ') || 'No tables'}: about ${bytes(wanted.reduce((sum, each) => sum + each.bytes, 0))}.`
    },
    run: async () => {
      const { id } = await order('backups', fields())
      setTimeout(done, 2_000)
      return `Backup ${id} started.`
    },
  })
}

function restore(url, backup) {
  const what = choice('restore-table', backup.tables, backup.tables[0])
  const name = make('input', { id: 'restore-as', required: true, autocomplete: 'off', value: `${backup.tables[0]}-restored` })
  what.addEventListener('change', () => (name.value = `${what.value}-restored`))
  giveOrder({
    title: `Restore from ${backup.id}`,
    intro: 'The backup is restored into a new table. Existing tables are not changed.',
    fields: [['Table', what], ['New name', name]],
    verb: 'Restore',
    check: async () => {
      const tables = await get('tables?system=true')
      if (tables.some(each => each.name === name.value)) throw new Error(`Table ${name.value} already exists. Choose another name.`)
      return `${what.value} as of ${moment(Date.parse(backup.time))} will be restored as ${name.value}.`
    },
    run: async () => {
      const as = name.value === what.value ? {} : { as: name.value }
      const { job, warnings } = await order('backups:restore', { from: url, id: backup.id, table: what.value, ...as })
      return [`Job ${job} is restoring ${name.value}.`, ...warnings.map(warning => `Warning: ${warning}.`)].join(' ')
    },
  })
}
