// The state of the cluster, asked for once and told to every page.

import { get } from '/console/api.js'
import { some } from '/console/words.js'

/** A server that takes longer does not answer. */
const PATIENCE_MS = 15_000

const listeners = new Set()
let known = { status: null, error: null }

/** Hears of each new state, and at once of the last one. Gives a function that ends it. */
export function follow(listener) {
  listeners.add(listener)
  if (known.status || known.error) listener(known)
  return () => listeners.delete(listener)
}

/** Asks for the state now. */
async function look() {
  try {
    known = { status: await get('status', { signal: AbortSignal.timeout(PATIENCE_MS) }), error: null }
  } catch (error) {
    // The last state is still worth something.
    known = { status: known.status, error }
  }
  listeners.forEach(listener => listener(known))
}

/** Asks again and again, also while another tab is in front: the title of this one tells then. */
export const begin = () => look().finally(() => setTimeout(begin, 5_000))

document.addEventListener('visibilitychange', () => document.hidden || look())

/** How the cluster is, in one sentence, and how bad that is. */
export function verdict({ status, error }) {
  if (error?.status === 403) return { mood: 'good', text: 'Your token gives access to data, and not to the state of the cluster.' }
  if (!status) return { mood: 'bad', text: error.message }
  if (error) return { mood: 'bad', text: `${error.message.replace(/\.?$/, '.')} This page shows the last known state.` }
  const { tablets, tablets_serving: serving, servers, warnings } = status
  const silent = servers.filter(server => ['down', 'suspect'].includes(server.state)).length
  if (serving < tablets) return { mood: 'bad', text: `${tablets - serving} of ${some(tablets, 'tablet')} ${tablets - serving === 1 ? 'is' : 'are'} unavailable.` }
  const all = tablets === 0 ? 'The cluster is ready for its first table.' : tablets === 1 ? 'The only tablet is available.' : `All ${some(tablets, 'tablet')} are available.`
  if (silent) return { mood: 'warn', text: `${all} ${some(silent, 'server is', 'servers are')} not responding.` }
  return warnings.length ? { mood: 'warn', text: `${all} ${some(warnings.length, 'warning')}.` } : { mood: 'good', text: all }
}
