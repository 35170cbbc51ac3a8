// Dialogs for actions: the server's dry run or a question first, and then the action itself.

import { get, json, query, request } from '/console/api.js'
import { field, make, modal, note, noteProblem, problem, show, submit } from '/console/dom.js'
import { act, randomId } from '/console/write.js'
import { sentence } from '/console/words.js'

/** Servers write commands between backticks. */
export const withCommands = text => text.split(/`([^`]+)`/).map((part, at) => at % 2 ? make('code', {}, part) : part)

/** The path and the options of an operation's request. Texts are written as `bytes.js` shows them, unless `escaped` is false. */
function encode({ path, method, fields = {} }, more = {}) {
  if (method !== 'DELETE') return [path, json({ escaped: true, ...fields, ...more })]
  const encoded = Object.entries({ ...fields, ...more }).map(([name, value]) => [name, value && encodeURIComponent(value)])
  return [path + query(Object.fromEntries(encoded)), { method }]
}

async function dryRun(order) {
  const [path, options] = encode(order, { dry_run: true })
  return (await request(path, { method: 'POST', ...options })).json()
}

/** Sends an operation without a dialog. */
export const sendOrder = (send, order) => send(...encode(order))

/** Servers name flags and the fields of a request. A form has labels, and its inputs have the names of those fields. */
function withLabels(message, fields) {
  const label = (text, name) => {
    const found = name && fields.find(([, input]) => input.name === name.replaceAll('-', '_'))
    return found ? `“${found[0]}”` : text
  }
  return message.replace(/, or "yes":true over HTTP|; the flag `--a-b`.*/, '')
    .replace(/`[^`]*`|'?--([a-z-]+)(?: <[^>]*>'| (?:[A-Z]+|memory)\b)?|[Tt]he field "(\w+)"/g, (text, flag, name) => label(text, flag ?? name))
}

/**
 * Opens the dialog of an action. `fields` are [label, input, hint]. `run` gets the `send` of `write.js`, and gives a
 * sentence. With `check`, the action is possible only after that has passed for the present input.
 */
export function confirmAction({ control, title, intro, fields = [], verb, run, check = undefined }) {
  const [told, failed] = [make('div', { class: 'told', role: 'status' }), make('div', {})]
  /** Counts the changes of the input and the checks, so that a late answer unlocks nothing. */
  let turn = 0
  const id = randomId()
  const forget = () => (second.disabled = Boolean(check), show(told), show(failed), ++turn)
  const attempt = async work => {
    dialog.ariaBusy = 'true'
    try {
      await work()
    } catch (error) {
      const labelled = { isUnknown: error.isUnknown, message: withLabels(error.message, fields) }
      if (dialog.open) show(failed, problem(labelled))
      else noteProblem(labelled)
    }
    dialog.ariaBusy = null
  }
  const first = () => check && attempt(async () => {
    const own = forget()
    const outcome = await check()
    if (own !== turn) return
    show(told, outcome)
    second.disabled = false
  })
  const onclick = () => act(control, [id, turn], send => attempt(async () => {
    // A check during the action would unlock it again.
    form.inert = second.disabled = true
    show(failed)
    try {
      note(await run(send), 'good')
      dialog.close()
    } finally {
      form.inert = false
      second.disabled = Boolean(check)
      show(told)
    }
  }))
  const second = make('button', { type: 'button', class: 'strong', disabled: Boolean(check), onclick }, verb)
  const form = make('form', { oninput: forget, onsubmit: submit(first) },
    make('h2', { id: 'order-title' }, title), intro && make('p', {}, intro),
    fields.map(([name, input, hint]) => field(name, input, hint)), told, failed,
    make('p', { class: 'buttons' }, make('button', { type: 'button', onclick: () => dialog.close() }, 'Close'), check && make('button', {}, 'Check'), second))
  const dialog = modal({ 'aria-labelledby': 'order-title' }, form)
}

/**
 * The dialog of an operation. `order` gives its `path`, `method` and `fields`, and `Check` sends the same request as a
 * dry run. `expect` refuses if another client has changed what the dialog shows. `checked` and `done` put the answers into words.
 */
export function giveOrder({ order, expect, checked, done, ...dialog }) {
  confirmAction({
    ...dialog,
    check: async () => {
      const wanted = order()
      await expect?.()
      const answer = await dryRun(wanted)
      const warnings = (answer.warnings ?? []).map(text => make('p', { class: 'hint warn' }, withCommands(sentence(text)), '.'))
      return [warnings.length ? warnings : make('p', {}, 'The cluster would accept this now.'), await checked?.(answer)]
    },
    run: async send => {
      await expect?.()
      return done(await sendOrder(send, order()))
    },
  })
}

/** Remembers what inputs hold now. The result gives the values of those that differ from that, by their names. */
export function edits(inputs) {
  const valueOf = input => input.type === 'checkbox' ? input.checked : input.value
  const initial = inputs.map(valueOf)
  return () => Object.fromEntries(inputs.filter((input, at) => valueOf(input) !== initial[at]).map(input => [input.name, valueOf(input)]))
}

/** An `expect` that refuses if these fields of a record differ from those that were `read`. */
export const unchanged = (path, read, names) => async () => {
  const now = await get(path)
  expectSame(read, now, typeof names === 'function' ? names() : names)
}

export function expectSame(read, now, names) {
  const changed = names.filter(name => JSON.stringify(read?.[name]) !== JSON.stringify(now?.[name]))
  if (!changed.length) return
  const values = changed.map(name => `${name} is now ${now?.[name] ?? 'not set'}`).join(', ')
  throw new Error(`Write conflict: another client has changed this, so nothing was saved (${values}). Close the dialog, and open it again.`)
}

/** A dialog that only shows something. */
export const tell = (title, ...body) => modal({ 'aria-label': title },
  make('form', { method: 'dialog' }, make('h2', {}, title), body, make('p', { class: 'buttons' }, make('button', { class: 'strong' }, 'Done'))))

/** Shows a secret, which no later answer has. */
export function tellSecret(title, secret) {
  const text = make('input', { id: 'secret', readonly: true, value: secret, onfocus: event => event.target.select() })
  const copy = async () => {
    text.select()
    await navigator.clipboard?.writeText(secret)
    note(navigator.clipboard ? 'Secret copied.' : 'Copy it with the keyboard: clipboard access needs HTTPS.')
  }
  const dialog = tell(title, field('Secret', text, 'Store it like a password. It will not be shown again.'), make('button', { type: 'button', onclick: copy }, 'Copy'))
  // The second half of the double click that has created the secret must not close it.
  dialog.addEventListener('click', event => event.detail > 1 && event.preventDefault())
}
