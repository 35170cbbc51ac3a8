// Jobs: what the cluster does in several steps.

import { get, order } from '/console/api.js'
import { giveOrder } from '/console/dialog.js'
import { make, table } from '/console/dom.js'
import { ago, bytes, duration, percent } from '/console/words.js'

/** What a job does, in words. */
export function wordsOf(job) {
  const { kind, tablet, other, children, from, to, backup } = job
  const into = children.length ? ` into ${children.join(', ')}` : ''
  return {
    split: `Split tablet ${tablet}${into}`,
    merge: `Merge tablets ${tablet} and ${other}${into}`,
    move: `Move a copy of tablet ${tablet} from s${from} to s${to}`,
    transfer: `Transfer leadership of tablet ${tablet} to s${to}`,
    backup: `Create backup ${backup}`,
    restore: `Restore backup ${backup}`,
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

function cancel(job) {
  giveOrder({
    title: `Cancel job ${job.id}`,
    intro: `${wordsOf(job)}. The cluster rolls the job back, or refuses if it is too late for that.`,
    verb: 'Cancel the job',
    check: async () => {
      const now = await get(`jobs/${job.id}`)
      if (now.state !== 'running') throw new Error(`The job has already ended (${now.state}).`)
      return `The job is ${percent(now.progress)} complete.`
    },
    run: async () => `Job ${job.id} is ${(await order(`jobs/${job.id}:cancel`)).state}.`,
  })
}
