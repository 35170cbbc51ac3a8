// Signs a user in and out. The page reads the token's claims only to offer lists: the cluster enforces the rights.
import { open, remove } from 'http://127.0.0.1:7480/v1/replica.js'

/** @typedef {{ token: string, name: string, prefixes: string[] }} User */

const STORED = 'todo-token'

/** @param {string} token @returns {User | undefined} */
export function userOf(token) {
  try {
    const payload = atob(token.split('.')[1].replaceAll('-', '+').replaceAll('_', '/'))
    const { sub, teams = [] } = JSON.parse(new TextDecoder().decode(Uint8Array.from(payload, byte => byte.charCodeAt(0))))
    return { token, name: sub, prefixes: [`user:${sub}/`, ...[teams].flat().map(team => `team:${team}/`)] }
  } catch {
    return undefined
  }
}

export const currentUser = () => userOf(localStorage.getItem(STORED) ?? '')

/** Users of one browser do not share a replica. @param {User} user @param {string} prefix */
export const replicaOptions = ({ token, name }, prefix) => ({ table: 'todos', prefix, token, name: `todo:${name}/${prefix}` })

/** @param {User} user */
export function signIn({ token }) {
  localStorage.setItem(STORED, token)
  location.reload()
}

/** Removes the user's lists from this device. @param {User} user */
export async function signOut(user) {
  const lists = user.prefixes.map(prefix => replicaOptions(user, prefix))
  const statuses = await Promise.all(lists.map(async options => (await open({ ...options, live: false })).status()))
  if (statuses.some(({ pending, conflicts }) => pending || conflicts) && !confirm('Discard the changes that are not synced?')) return
  await Promise.all(lists.map(options => remove(options)))
  localStorage.removeItem(STORED)
  location.reload()
}

// Another tab has signed in or out.
window.addEventListener('storage', ({ key }) => key === STORED && location.reload())
