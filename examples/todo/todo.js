// A to-do list that works offline. docs/replicas.md explains how to run it.
import { open } from 'http://127.0.0.1:7480/v1/replica.js'
/** @import { Conflict, Row } from 'http://127.0.0.1:7480/v1/replica.js' */

const replica = await open({ table: 'todos', prefix: 'ann/' })

/** @param {string} id */
const byId = id => /** @type {HTMLInputElement} */ (document.getElementById(id))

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
  const remove = element('button', { ariaLabel: 'Delete', onclick: () => replica.delete(key, { base: value }) }, '×')
  // The base is what the user saw. A change that arrived during typing becomes a conflict.
  function onchange() {
    const base = value
    value = (done.checked ? '✓ ' : '') + text.value
    text.defaultValue = text.value
    node.dataset.value = value
    replica.set(key, value, { base })
  }
  const node = element('li', { id: key, onchange }, done, text, remove)
  node.dataset.value = `${value}`
  return node
}

/** @param {Conflict} conflict */
function choice(conflict) {
  const [{ mine, theirs }] = conflict.rows
  /** @param {'mine' | 'theirs'} keep */
  const button = keep => element('button', { onclick: () => replica.resolve(conflict, keep) }, `Keep ${keep}`)
  const text = element('span', {}, `Mine: ${mine ?? '(deleted)'}`, element('br', {}), `Theirs: ${theirs ?? '(deleted)'}`)
  return element('li', {}, text, button('mine'), button('theirs'))
}

async function render() {
  const [rows, conflicts, { state, pending, error }] = await Promise.all([replica.scan(), replica.conflicts(), replica.status()])
  const textContent = pending ? `${state}, ${pending} to send` : state
  Object.assign(byId('state'), { textContent, className: state, title: error?.message ?? '' })
  byId('conflicts').replaceChildren(...conflicts.map(choice))
  // An item stays in place if it is unchanged or being edited, and so keeps the focus.
  const list = byId('items')
  const values = new Map(rows.map(row => [row.key, `${row.value}`]))
  for (const node of list.querySelectorAll('li')) {
    const text = node.querySelectorAll('input')[1]
    if (text.value === text.defaultValue && node.dataset.value !== values.get(node.id)) node.remove()
  }
  for (const [at, row] of rows.entries()) if (!byId(`${row.key}`)) list.insertBefore(item(row), list.children[at])
}

addEventListener('submit', event => {
  event.preventDefault()
  replica.set(`ann/${Date.now()}-${crypto.randomUUID()}`, byId('new').value)
  byId('new').value = ''
})
addEventListener('unhandledrejection', event => byId('error').replaceChildren(event.reason.message))
addEventListener('focusout', render)
replica.changes(render)
render()
navigator.serviceWorker?.register('offline.js')
