// Who looks at the console. When access ends, for whatever reason, every tab is cleared.

import { access, get, request } from '/console/api.js'
import { told } from '/console/bytes.js'
import { attempt, field, make, modal, submit } from '/console/dom.js'
import { keepStatementsOf } from '/console/history.js'
import { randomId } from '/console/write.js'

/** No script can see the cookie with the token. The first of these names its session, and the second voids it. */
const [SESSION, SIGNED_OUT] = ['ebla_console', 'ebla_signed_out']

const cookie = name => document.cookie.split('; ').find(each => each.startsWith(`${name}=`))?.split('=')[1] ?? ''
const setCookie = (name, value) => (document.cookie = `${name}=${value}; Path=/; SameSite=Strict${value ? '' : '; Max-Age=0'}`)

const tabs = new BroadcastChannel('session')
const session = cookie(SESSION)

/** The answer of `GET /v1/session`; null until there is one. */
let rights = null

/** The first key prefix of a table that the token is limited to; empty if it has none. */
export function prefixOf(table) {
  const range = rights?.read?.find(each => each.table === table)
  return range ? told(range, 'from') : ''
}

/** Removes all that this tab shows and stores. It needs no network, and loads the console again once there is one. */
function clearTab() {
  if (access.signal.aborted) return
  access.abort()
  keepStatementsOf(null)
  document.title = 'Ebla'
  document.body.replaceChildren(make('main', {}, make('h1', {}, 'Signed out'), make('p', {}, 'This page loads again when the server answers.')))
  // Another tab may have signed in meanwhile, and its cookie must stay.
  const reload = async () => {
    if (!cookie(SIGNED_OUT)) await fetch('/', { cache: 'no-store' })
    else if ((await fetch('/v1/session', { method: 'DELETE' })).ok) setCookie(SIGNED_OUT, '')
    else throw new Error('The cookie is still there.')
    location.reload()
  }
  const retry = () => reload().catch(() => setTimeout(retry, 2_000))
  retry()
}

function signOut() {
  setCookie(SIGNED_OUT, '1')
  setCookie(SESSION, '')
  tabs.postMessage(null)
  clearTab()
}

/** A request was refused for its token: it has expired or was revoked, or there is none. */
async function refused() {
  if (cookie(SESSION) !== session) return clearTab()
  if (!session && !rights) return askForToken()
  // The refusal may concern only one request.
  if (!rights || (await fetch('/v1/session').catch(() => null))?.status === 401) signOut()
  else if (!session) askForToken()
}

/** The browser keeps the token where no script can read it. */
function askForToken() {
  keepStatementsOf(null)
  if (document.getElementById('token')) return
  const [token, failed] = [make('input', { id: 'token', type: 'password', required: true, autocomplete: 'current-password' }), make('div', {})]
  const signIn = () => attempt(failed, async () => {
    await request('session', { method: 'POST', headers: { authorization: `Bearer ${token.value.trim()}` } })
    setCookie(SIGNED_OUT, '')
    setCookie(SESSION, randomId())
    tabs.postMessage(null)
    location.reload()
  })
  modal({ 'aria-labelledby': 'token-title' }, make('form', { onsubmit: submit(signIn) },
    make('h2', { id: 'token-title' }, 'Sign in'), make('p', {}, 'This cluster requires an access token.'),
    field('Access token', token, 'Create one with ebla token create.'), failed,
    make('p', { class: 'buttons' }, make('button', { class: 'strong' }, 'Sign in'))))
}

/** Resolves once it is known who looks, or that no server can tell. `closePage` ends the streams of the open page. */
export async function beginSession(closePage) {
  const button = document.getElementById('sign-out')
  button.hidden = !session
  button.addEventListener('click', signOut)
  access.signal.addEventListener('abort', closePage)
  tabs.addEventListener('message', clearTab)
  document.addEventListener('stranger', refused)
  // A tab that was frozen, or returns with Back, has missed the message.
  for (const type of ['pageshow', 'visibilitychange']) addEventListener(type, () => cookie(SESSION) !== session && clearTab())
  keepStatementsOf(session)
  rights = await get('session', { signal: AbortSignal.timeout(3_000) }).catch(() => null)
}
