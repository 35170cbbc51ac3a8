// The frame of the console: which page is open, and how the cluster is.

import { Refused, access } from '/console/api.js'
import { begin, follow, verdict } from '/console/cluster.js'
import { noteProblem, show } from '/console/dom.js'
import { beginSession } from '/console/session.js'
import * as data from '/console/data.js'
import * as keys from '/console/keys.js'
import * as operations from '/console/operations.js'
import * as overview from '/console/overview.js'
import * as rooms from '/console/rooms.js'
import * as sql from '/console/sql.js'
import * as runbook from '/console/runbook.js'

const PAGES = { __proto__: null, '': overview, keys, data, sql, rooms, operations, runbook }

const place = document.getElementById('page')
let close = null
let page = overview

function go() {
  if (access.signal.aborted) return
  const [path, fields] = location.hash.replace(/^#\/?/, '').split('?')
  const [name, ...rest] = path.split('/')
  page = PAGES[name] ?? overview
  for (const link of document.querySelectorAll('header nav a')) {
    const isHere = link.getAttribute('href').slice(2) === (PAGES[name] ? name : '')
    isHere ? link.setAttribute('aria-current', 'page') : link.removeAttribute('aria-current')
  }
  close?.()
  close = null
  show(place)
  close = page.open(place, rest, new URLSearchParams(fields))
  tell()
}

let known = { status: null, error: null }

/** The tab says how the cluster is, also when another one is open. */
function tell() {
  if (access.signal.aborted) return
  const { mood, text } = verdict(known.status || known.error ? known : { error: { message: '' } })
  // A token for data alone may not see the state of the cluster.
  const isHidden = known.error?.status === 403
  const isWell = mood === 'good' || !(known.status || known.error)
  document.title = `${isWell ? '' : '! '}${page.title} – Ebla`
  document.getElementById('icon').setAttribute('href', isWell ? '/console/icon.svg' : '/console/alarm.svg')
  show(document.getElementById('line'), page === overview || isHidden ? '' : text)
}

// Its address is a place on the page, and no other page.
document.querySelector('.skip').addEventListener('click', event => (event.preventDefault(), place.focus()))
addEventListener('unhandledrejection', event => {
  const { reason } = event
  // What the cluster has answered is no fault of the page.
  if (reason instanceof Refused || reason?.isUnknown) event.preventDefault()
  noteProblem(reason instanceof Error ? reason : new Error(reason))
})
follow(state => {
  const isFirst = !known.status && !known.error
  known = state
  tell()
  // A token for data starts at its data.
  if (isFirst && page === overview && state.error?.status === 403) location.replace('#/data')
})
await beginSession(() => close?.())
addEventListener('hashchange', () => (go(), place.focus({ preventScroll: true })))
begin()
go()
