// The page that stays open all day: is the cluster well, where is its load, and what is under way?

import { get } from '/console/api.js'
import { chart } from '/console/chart.js'
import { follow, verdict } from '/console/cluster.js'
import { withCommands } from '/console/dialog.js'
import { make, panel, quiet, show, table } from '/console/dom.js'
import { heatMap, keysOf, loadHistory, newest } from '/console/heatmap.js'
import { jobsTable } from '/console/jobs.js'
import { roleOf, showLastBackups } from '/console/backups.js'
import { live, livePlace } from '/console/live.js'
import { adviceOf } from '/console/runbook.js'
import { dutyOf } from '/console/servers.js'
import { hotRange } from '/console/shapes.js'
import { bytes, count, duration, latency, percent, sentence, some } from '/console/words.js'

export const title = 'Overview'

/** A load average above this many tasks per CPU is high. */
const HIGH_LOAD = 2

/** How long the list of processes is used. */
const PROCESSES_MS = 30_000

export function open(place) {
  const [sentence, facts, alarms] = [make('h1', {}), make('p', { class: 'facts' }), make('div', { class: 'alarms' })]
  const role = make('div', {})
  const [load, charts] = [make('div', {}), make('div', { class: 'stack' })]
  const [servers, saved] = [make('div', { class: 'waits' }), make('div', { class: 'waits' })]
  const map = heatMap(range => {
    location.hash = `#/keys?table=${encodeURIComponent(range.table)}`
  })
  const jobs = livePlace(() => get('jobs?running=true'), running => running.length ? jobsTable(running) : quiet('No running jobs.'), 5)
  const parts = [
    make('div', { class: 'two' }, panel('Load by key range', load, map.element), charts),
    make('div', { class: 'two' }, panel('Servers', servers), make('div', { class: 'stack' }, panel('Running jobs', jobs), panel('Last backups', saved))),
  ]
  show(place, make('section', { class: 'verdict', 'aria-label': 'State' }, sentence, facts, role, alarms), parts)

  let [history, processes, processesAt] = [null, [], 0]
  // A new cluster has little history, and each refresh adds much to it.
  live(load, () => loadHistory({ by_minute: true }), found => {
    history = found
    map.set(history, 'requests')
    show(charts, chartsOf(history))
    return make('p', {}, whereIsIt(history))
  }, () => history?.times.length >= 3 ? 15 : 3)
  live(servers, async () => {
    // Each process is asked, and not every token may list them.
    if (Date.now() - processesAt > PROCESSES_MS) [processes, processesAt] = [await get('processes').catch(() => []), Date.now()]
    return [await get('status'), processes]
  }, ([status]) => serversOf(status, history, processes), 5)
  showLastBackups(saved)
  const unfollow = follow(async state => {
    const { mood, text } = verdict(state)
    show(sentence, make('span', { class: `mark ${mood}`, 'aria-hidden': 'true' }, { good: '✓', warn: '!', bad: '✕' }[mood]), ` ${text}`)
    if (state.error?.status === 403) {
      for (const part of parts) part.remove()
      show(facts, make('a', { href: '#/data' }, 'Open your tables.'))
    }
    if (!state.status) return
    show(facts, factsOf(state.status))
    show(role, roleOf(state.status.standby))
    show(alarms, await alarmsOf(state.status))
  })
  return () => (unfollow(), map.close())
}

function factsOf({ tables, servers, masters, cluster_id: id }) {
  return `${some(tables, 'table')}, ${some(servers.length, 'tablet server')}, ${some(masters.length, 'master')} in cluster ${id}`
}

async function alarmsOf({ warnings, warning_ids: ids }) {
  return Promise.all(warnings.map(async (warning, at) => make('div', { class: 'alarm' },
    make('p', {}, make('b', {}, withCommands(sentence(warning)))),
    ids[at] && make('p', {}, await adviceOf(ids[at]).catch(() => ''), ' ', make('a', { href: '#/runbook/warnings' }, 'Runbook')))))
}

/** One sentence about the load. */
function whereIsIt(history) {
  const at = newest(history)
  const all = (history.reads_per_s[at] ?? 0) + (history.writes_per_s[at] ?? 0)
  if (!history.ranges.length) return ''
  if (all < 0.5) return 'The cluster is idle.'
  const [now, hot] = [`${count(all)} requests/s`, hotRange(history, at)]
  if (!hot) return `${now}, spread over many keys.`
  return [`${now}. `, make('b', {}, percent(hot.part)), ' go to ', make('b', {}, hot.table), ' ', make('span', { class: 'key' }, keysOf(hot)), '.']
}

function chartsOf(history) {
  return [
    panel('Throughput', chart('Throughput', history, [
      { name: 'reads', values: history.reads_per_s, kind: 'first' },
      { name: 'writes', values: history.writes_per_s, kind: 'second' },
    ], rate => `${count(rate)}/s`)),
    panel('Latency, p99', chart('Latency, p99', history, [
      { name: 'uncached reads', values: history.read_us.p99, kind: 'first' },
      { name: 'writes', values: history.write_us.p99, kind: 'second' },
    ], latency)),
  ]
}

function serversOf({ servers, masters, members = [] }, history, processes) {
  const at = history ? newest(history) : 0
  const loadOf = id => history?.servers.find(server => server.server === id)?.requests_per_s[at] ?? null
  const most = Math.max(...servers.map(server => loadOf(server.id) ?? 0), 1)
  const member = (kind, id) => members.find(member => member.kind === kind && member.id === id)
  const processOf = ({ address }) => processes.find(({ servers }) => servers.includes(address)) ?? {}
  const version = one => processOf(one).version ?? '–'
  const used = server => server.disk_bytes ? 1 - server.disk_bytes_free / server.disk_bytes : null
  const disk = server => bar(used(server), used(server) === null ? '–' : [percent(used(server)), make('span', { class: 'wide' }, ` of ${bytes(server.disk_bytes)}`)], used(server) > 0.9 ? 'warn' : '')
  const load = one => {
    const host = hostLoad(processOf(one))
    return host ? make('span', { class: host.isHigh && 'state warn' }, host.text) : '–'
  }
  const state = (word, mood) => make('span', { class: `state ${mood}` }, word)
  return [
    table('Tablet servers', [
      ['Server', server => [make('b', {}, `s${server.id}`), ' ', make('span', { class: 'soft wide' }, server.address)]],
      ['State', server => [state(server.state, server.state === 'up' ? 'good' : server.state === 'draining' ? 'warn' : 'bad'), server.duty !== 'serves' && `, ${dutyOf(server)}`, server.state !== 'up' && server.silent_ms > 2_000 && ` for ${duration(server.silent_ms)}`]],
      ['Requests/s', server => bar(loadOf(server.id) === null ? null : loadOf(server.id) / most, loadOf(server.id) === null ? '–' : count(loadOf(server.id)))],
      ['Disk used', disk],
      ['Leaders', server => `${count(server.leaders)} of ${count(server.tablets)}`, 'number'],
      ['Load average', load, 'number wide'],
      ['Version', version, 'number wide'],
    ], servers),
    table('Masters', [
      ['Master', master => [make('b', {}, `m${master.id}`), ' ', make('span', { class: 'soft wide' }, master.address)]],
      ['Role', master => master.leader ? state('leader', 'good') : member('master', master.id)?.connected === false ? state('unreachable', 'bad') : 'follower'],
      ['Disk used', master => disk(processOf(master))],
      ['Load average', load, 'number'],
      ['Version', version, 'number wide'],
    ], masters),
    loadAdvice([['m', masters], ['s', servers]].flatMap(([kind, all]) => all.filter(one => hostLoad(processOf(one))?.isHigh).map(one => `${kind}${one.id}`))),
  ]
}

/**
 * The one-minute load average of the host of a process; null if the process does not report it.
 * @param {{ load?: string | null, processors?: number | null }} process An item of `GET /v1/processes`.
 * @returns {{ text: string, isHigh: boolean } | null}
 */
function hostLoad({ load, processors }) {
  const average = parseFloat(load)
  if (Number.isNaN(average) || !processors) return null
  return { text: `${average.toFixed(1)} on ${some(processors, 'CPU')}`, isHigh: average > HIGH_LOAD * processors }
}

/**
 * What a high load average means, and what to do. It is not a warning of the cluster, so the headline ignores it.
 * @param {string[]} names The masters and servers on busy hosts.
 * @returns {HTMLElement | false}
 */
function loadAdvice(names) {
  return names.length > 0 && make('p', { class: 'hint warn' }, make('b', {}, `High load average on the host of ${names.join(', ')}. `),
    'Requests may be slower. The figure counts every program on the host, so a build can raise it for a few minutes. If it stays high, run ',
    make('code', {}, 'top'), ' there: stop other programs, or add CPUs or servers if Ebla is the cause.')
}

/** A number with a bar behind it. */
function bar(part, text, kind = '') {
  return make('span', { class: `bar ${kind}` }, make('span', { class: 'full', style: { width: `${Math.round((part ?? 0) * 100)}%` } }), make('span', {}, text))
}
