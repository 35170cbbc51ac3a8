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

/** Users of one browser do not share a replica. @param {string} user @param {string} prefix */
const replicaOptions = (user, prefix) => ({ table: 'todos', prefix, name: `todo:${user}/${prefix}` })

/** The user and the prefix of each list on this device. */
async function storedLists() {
  const names = (await indexedDB.databases()).map(({ name }) => name?.match(/^todo:(.*?)\/((?:user|team):.*)$/s))
  return names.flatMap(match => (match ? [{ owner: match[1], prefix: match[2] }] : []))
}

/** Opens all lists of a user by their prefixes, because only an open replica sends its changes. @param {User} user */
export async function openLists({ token, name, prefixes }) {
  const replicas = new Map(await Promise.all(prefixes.map(async prefix => /** @type {const} */ ([prefix, await open({ ...replicaOptions(name, prefix), token })]))))
  // The changes in a list of a former team cannot be sent, and still count.
  for (const { owner, prefix } of await storedLists()) {
    if (owner === name && !replicas.has(prefix)) replicas.set(prefix, await open({ ...replicaOptions(name, prefix), live: false }))
  }
  return replicas
}

/** @param {User} user */
export function signIn({ token }) {
  localStorage.setItem(STORED, token)
  location.reload()
}

/** Removes the lists of all users from this device. */
export async function signOut() {
  const lists = (await storedLists()).map(({ owner, prefix }) => replicaOptions(owner, prefix))
  const statuses = await Promise.all(lists.map(async options => (await open({ ...options, live: false })).status()))
  if (statuses.some(({ pending, conflicts }) => pending || conflicts) && !confirm('Discard the changes that are not synced?')) return
  await Promise.all(lists.map(options => remove(options)))
  localStorage.removeItem(STORED)
  location.reload()
}

// Another tab has signed in or out.
window.addEventListener('storage', ({ key }) => key === STORED && location.reload())
