// Jobs: what the cluster does in several steps.

import { get } from '/console/api.js'
import { giveOrder } from '/console/dialog.js'
import { make, panel, quiet, table } from '/console/dom.js'
import { live } from '/console/live.js'
import { ago, bytes, duration, percent } from '/console/words.js'

/** Finished jobs that are listed. */
const FINISHED = 100

export const openJobs = place => live(place, () => get('jobs'), all => {
  const [running, ended] = [all.filter(job => job.state === 'running'), all.filter(job => job.state !== 'running')]
  return [
    panel('Running', running.length ? jobsTable(running) : quiet('No running jobs.')),
    panel('Finished', ended.length ? jobsTable(ended.toReversed().slice(0, FINISHED)) : quiet('No finished jobs.'), ended.length > FINISHED && quiet(`Showing the last ${FINISHED}.`)),
  ]
}, 3)

/** What a job does, in words. */
function wordsOf(job) {
  const { kind, tablet, other, children, from, to, backup } = job
  const into = children.length ? ` into ${children.join(', ')}` : ''
  return {
    split: `Split tablet ${tablet}${into}`,
    merge: `Merge tablets ${tablet} and ${other}${into}`,
    move: `Move a copy of tablet ${tablet} from s${from} to s${to}`,
    transfer: `Transfer leadership of tablet ${tablet} to s${to}`,
    backup: `Create backup ${backup}`,
    restore: `Restore backup ${backup}`,
    drill: `Prove a restore of backup ${backup}`,
    reconfigure: 'Change the settings of a table',
  }[kind] ?? kind
}

export function jobsTable(jobs) {
  return table('Jobs', [
    ['Job', job => [make('b', {}, wordsOf(job)), make('small', {}, ` job ${job.id}, started by the ${job.by}`)]],
    ['State', job => job.state === 'running' ? progressOf(job) : make('span', { class: `state ${job.state === 'done' ? 'good' : 'bad'}` }, job.state)],
    ['Started', job => job.started_ms ? ago(job.started_ms) : '–', 'wide'],
    ['Details', job => job.error ?? job.waits_for ?? '', 'wide'],
    ['', job => job.state === 'running' && make('button', { id: `cancel-${job.id}`, onclick: () => cancel(job) }, 'Cancel', make('span', { class: 'unseen' }, ` job ${job.id}`))],
  ], jobs)
}

function progressOf(job) {
  const left = job.eta_s === null ? '' : `, ${duration(job.eta_s * 1_000)} left`
  const size = job.bytes_total ? ` of ${bytes(job.bytes_total)}` : ''
  return [make('progress', { value: job.progress, max: 1, 'aria-label': `Progress of job ${job.id}` }), ` ${percent(job.progress)}${size}${left}`]
}

const cancel = job => giveOrder({
  control: 'job.cancel',
  title: `Cancel job ${job.id}`,
  intro: `${wordsOf(job)}. The cluster rolls the job back, or refuses if it is too late for that.`,
  verb: 'Cancel the job',
  order: () => ({ path: `jobs/${job.id}:cancel` }),
  done: ({ state }) => `Job ${job.id} is ${state}.`,
})
