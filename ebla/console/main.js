// The frame of the console: which page is open, how the cluster is, and who looks at it.

import { ask } from '/console/api.js'
import { begin, follow, look, verdict } from '/console/cluster.js'
import { field, make, note, show } from '/console/dom.js'
import { forgetStatements } from '/console/history.js'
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
  const { mood, text } = verdict(known.status || known.error ? known : { error: { message: '' } })
  // A token for data alone may not see the state of the cluster.
  const isHidden = known.error?.status === 403
  const isWell = mood === 'good' || isHidden || !(known.status || known.error)
  document.title = `${isWell ? '' : '! '}${page.title} – Ebla`
  document.getElementById('icon').setAttribute('href', isWell ? '/console/icon.svg' : '/console/alarm.svg')
  show(document.getElementById('line'), page === overview || isHidden ? '' : text)
}

const signOut = document.getElementById('sign-out')
const tabs = new BroadcastChannel('sign-out')

/** No script can see the cookie with the token. This one has the same scope and lifetime. */
const SIGNED_IN = 'ebla_console=1'

/** @param {boolean} isSignedIn */
function noteSession(isSignedIn) {
  document.cookie = `${SIGNED_IN}; Path=/; SameSite=Strict${isSignedIn ? '' : '; Max-Age=0'}`
  signOut.hidden = !isSignedIn
}

/** The reload closes the streams of every tab, and removes what they show. */
async function endSession() {
  await ask('session', { method: 'DELETE' })
  noteSession(false)
  tabs.postMessage(null)
  clearTab()
}

function clearTab() {
  forgetStatements()
  location.reload()
}

/** Asks for the token once. The browser keeps it where no script can read it. */
function askForToken() {
  if (document.getElementById('token')) return
  const token = make('input', { id: 'token', type: 'password', required: true, autocomplete: 'current-password' })
  const failed = make('p', { class: 'failed', role: 'alert' })
  const dialog = make('dialog', { 'aria-labelledby': 'token-title' }, make('form', {
    onsubmit: async event => {
      event.preventDefault()
      try {
        await ask('session', { method: 'POST', headers: { authorization: `Bearer ${token.value.trim()}` } })
        noteSession(true)
        dialog.close()
        look()
        go()
      } catch (error) {
        show(failed, error.message)
      }
    },
  }, make('h2', { id: 'token-title' }, 'Sign in'), make('p', {}, 'This cluster requires an access token.'), field('Access token', token, 'Create one with ebla token create.'), failed,
  make('p', { class: 'buttons' }, make('button', { class: 'strong' }, 'Sign in'))))
  dialog.addEventListener('close', () => dialog.remove())
  document.body.append(dialog)
  dialog.showModal()
}

signOut.hidden = !document.cookie.includes(SIGNED_IN)
signOut.addEventListener('click', endSession)
tabs.addEventListener('message', clearTab)
document.addEventListener('stranger', askForToken)
addEventListener('hashchange', () => (go(), place.focus({ preventScroll: true })))
// Its address is a place on the page, and no other page.
document.querySelector('.skip').addEventListener('click', event => (event.preventDefault(), place.focus()))
addEventListener('unhandledrejection', event => note(event.reason?.message ?? String(event.reason), 'bad'))
follow(state => (known = state, tell()))
begin()
go()
