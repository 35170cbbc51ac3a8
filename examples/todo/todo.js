// A to-do list that works offline. README.md explains how to run it.
import { currentUser, openLists, signIn, signOut, userOf } from './login.js'
import { checkToken, deleteImage, IMAGE_TYPES, imageUrl, putImage, search } from './online.js'
/** @import { Conflict, Replica, Row } from 'http://127.0.0.1:7480/v1/replica.js' */

/** The row `KEY/image` has the hash of an item's image, so every device notices a new one. */
const IMAGE = '/image'

/** @param {string} prefix */
const nameOf = prefix => prefix.replace(/^\w+:|\/$/g, '')

/** @param {string} id */
const byId = id => /** @type {HTMLInputElement} */ (document.getElementById(id))

addEventListener('unhandledrejection', event => {
  event.preventDefault()
  byId('error').replaceChildren(event.reason.message)
})
addEventListener('input', () => byId('error').replaceChildren())
navigator.serviceWorker?.register('offline.js')

byId('login').onsubmit = async event => {
  event.preventDefault()
  const user = userOf(byId('token').value.trim())
  if (!user) throw new Error('This is not a JWT. Get one with ebla dev token.')
  await checkToken(user)
  signIn(user)
}

/** It never resolves, because signing in reloads the page. @returns {Promise<never>} */
const showLogin = () => new Promise(() => byId('login').removeAttribute('hidden'))

const user = currentUser() ?? (await showLogin())
const prefix = user.prefixes.find(each => each === new URLSearchParams(location.search).get('list')) ?? user.prefixes[0]
const replicas = await openLists(user)
const replica = /** @type {Replica} */ (replicas.get(prefix))
/** The keys that match the search, if there is one. @type {Set<string> | undefined} */
let found

/** @type {<K extends keyof HTMLElementTagNameMap>(tag: K, fields: object, ...children: (Node | string)[]) => HTMLElementTagNameMap[K]} */
function element(tag, fields, ...children) {
  const node = Object.assign(document.createElement(tag), fields)
  node.append(...children) // A string becomes text, never markup.
  return node
}

/** A row is the text of an item, after `✓ ` if it is done. @param {Row} row */
function item({ key, value }) {
  const done = element('input', { type: 'checkbox', ariaLabel: 'Done', checked: `${value}`.startsWith('✓ ') })
  const text = element('input', { type: 'text', ariaLabel: 'Item', defaultValue: `${value}`.replace(/^✓ /, '') })
  const remove = element('button', { ariaLabel: 'Delete', onclick: () => deleteItem({ key, value }) }, '×')
  const file = element('input', { type: 'file', hidden: true, accept: IMAGE_TYPES.join(), onchange: () => attach(`${key}`, file) })
  const choose = element('button', { onclick: () => file.click() }, 'Image')
  // The base is what the user saw. A change that arrived during typing becomes a conflict.
  function onchange() {
    const base = value
    value = (done.checked ? '✓ ' : '') + text.value
    text.defaultValue = text.value
    node.dataset.value = value
    replica.set(key, value, { base })
  }
  done.onchange = text.onchange = onchange
  const node = element('li', { id: key }, done, text, element('img', { alt: 'Attached image' }), file, choose, remove)
  node.dataset.value = `${value}`
  return node
}

/** @param {Row} row */
async function deleteItem({ key, value }) {
  await replica.delete(key, { base: value })
  if (!(await replica.get(key + IMAGE))) return
  // The image stays if the delete is refused, or cannot be sent now.
  const report = await replica.sync().catch(() => null)
  if (!report || (await replica.get(key)) !== null) return
  await deleteImage(user, `${key}`)
  await replica.delete(key + IMAGE, { overwrite: true })
}

/** @param {string} key @param {HTMLInputElement} input */
async function attach(key, input) {
  const [file] = input.files ?? []
  input.value = ''
  if (file) await replica.set(key + IMAGE, await putImage(user, key, file), { overwrite: true })
}

/** @param {HTMLLIElement} node @param {string | undefined} hash */
async function showImage(node, hash) {
  const [image] = node.getElementsByTagName('img')
  if (!hash || image.dataset.hash === hash) return
  image.dataset.hash = hash
  const url = await imageUrl(user, node.id).catch(() => '')
  if (url) Object.assign(image, { src: url, onload: () => URL.revokeObjectURL(url) })
  else image.dataset.hash = '' // The next render tries again.
}

/** @param {Conflict} conflict */
function choice(conflict) {
  const [{ mine, theirs }] = conflict.rows
  /** @param {'mine' | 'theirs'} keep */
  const button = keep => element('button', { onclick: () => replica.resolve(conflict, keep) }, `Keep ${keep}`)
  const text = element('span', {}, `Mine: ${mine ?? '(deleted)'}`, element('br', {}), `Theirs: ${theirs ?? '(deleted)'}`)
  return element('li', {}, text, button('mine'), button('theirs'))
}

/** The state of all lists. It is `synced` only if no change of any list waits to be sent or resolved. */
async function showState() {
  const all = await Promise.all([...replicas].map(async ([list, each]) => ({ list, ...(await each.status()) })))
  const open = all.filter(({ list }) => user.prefixes.includes(list))
  const pending = all.reduce((sum, each) => sum + each.pending, 0)
  const conflicted = all.filter(({ conflicts }) => conflicts).map(({ list }) => nameOf(list))
  const { state, error } = open.find(each => each.error) ?? open.find(each => each.state !== 'synced') ?? { state: pending || conflicted.length ? 'pending' : 'synced' }
  const parts = [state, pending && `${pending} to send`, conflicted.length && `conflicts in ${conflicted.join(' and ')}`]
  Object.assign(byId('state'), { textContent: parts.filter(Boolean).join(', '), className: state, title: error?.message ?? '' })
  // Pending edits wait for a new token.
  byId('login').hidden = state !== 'denied'
}

async function render() {
  const [rows, conflicts] = await Promise.all([replica.scan(), replica.conflicts()])
  byId('conflicts').replaceChildren(...conflicts.map(choice))
  // An item stays in place if it is unchanged or being edited, and so keeps the focus.
  const list = byId('items')
  const values = new Map(rows.map(row => [row.key, `${row.value}`]))
  for (const node of list.querySelectorAll('li')) {
    const text = node.querySelectorAll('input')[1]
    if (text.value === text.defaultValue && node.dataset.value !== values.get(node.id)) node.remove()
  }
  const items = rows.filter(row => !`${row.key}`.endsWith(IMAGE))
  for (const [at, row] of items.entries()) if (!byId(`${row.key}`)) list.insertBefore(item(row), list.children[at])
  for (const node of list.querySelectorAll('li')) {
    node.hidden = found?.has(node.id) === false
    showImage(node, values.get(node.id + IMAGE))
  }
}

byId('add').onsubmit = event => {
  event.preventDefault()
  replica.set(`${prefix}${Date.now()}-${crypto.randomUUID()}`, byId('new').value)
  byId('new').value = byId('search').value = ''
  found = undefined
}
byId('search').oninput = async () => {
  const query = byId('search').value
  const keys = query.trim() ? await search(user, prefix, query) : undefined
  if (query === byId('search').value) found = keys
  render()
}
byId('list').append(...user.prefixes.map(value => element('option', { value, selected: value === prefix }, nameOf(value))))
byId('list').onchange = () => location.assign(`?list=${encodeURIComponent(byId('list').value)}`)
byId('logout').onclick = signOut
byId('app').hidden = false
addEventListener('focusout', render)
replica.changes(render)
for (const each of replicas.values()) each.changes(showState)
render()
showState()
