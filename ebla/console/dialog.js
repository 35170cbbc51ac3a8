// An order to the cluster: first what would happen, then the order itself.

import { field, make, note, show } from '/console/dom.js'

/**
 * Opens a dialog. `fields` are [name, input, hint]. `check` gives what would happen and may refuse. `run` gives the
 * order, and a sentence about it. A change of a field asks for a new check.
 */
export function giveOrder({ title, intro, fields = [], check, verb, run }) {
  const [told, failed] = [make('div', { class: 'told', role: 'status' }), make('p', { class: 'failed', role: 'alert' })]
  const first = make('button', { type: 'submit' }, 'Check')
  const second = make('button', { type: 'button', class: 'strong', disabled: true }, verb)
  const dialog = make('dialog', { 'aria-labelledby': 'order-title' }, make('form', { method: 'dialog' },
    make('h2', { id: 'order-title' }, title), intro && make('p', {}, intro),
    fields.map(([name, input, hint]) => field(name, input, hint)), told, failed,
    make('p', { class: 'buttons' }, make('button', { type: 'button', onclick: () => dialog.close() }, 'Close'), first, second)))

  const attempt = async work => {
    show(failed)
    dialog.setAttribute('aria-busy', 'true')
    try {
      await work()
    } catch (error) {
      show(failed, error.message)
    }
    dialog.removeAttribute('aria-busy')
  }
  const forget = () => (second.disabled = true, show(told))
  dialog.addEventListener('input', forget)
  dialog.querySelector('form').addEventListener('submit', event => {
    event.preventDefault()
    forget()
    attempt(async () => {
      show(told, await check())
      second.disabled = false
      second.focus()
    })
  })
  second.addEventListener('click', () => attempt(async () => {
    second.disabled = true
    note(await run(), 'good')
    dialog.close()
  }))
  dialog.addEventListener('close', () => dialog.remove())
  document.body.append(dialog)
  dialog.showModal()
}

/** Shows a secret, which no later answer has. */
export function tellSecret(title, secret) {
  const text = make('input', { id: 'secret', readonly: true, value: secret, onfocus: event => event.target.select() })
  const copy = async () => {
    text.select()
    await navigator.clipboard?.writeText(secret)
    note(navigator.clipboard ? 'Secret copied.' : 'Copy it with the keyboard: clipboard access needs HTTPS.')
  }
  const dialog = make('dialog', { 'aria-labelledby': 'secret-title' }, make('form', { method: 'dialog' },
    make('h2', { id: 'secret-title' }, title), field('Secret', text, 'Store it like a password. It will not be shown again.'),
    make('p', { class: 'buttons' }, make('button', { type: 'button', onclick: copy }, 'Copy'), make('button', { class: 'strong' }, 'Done'))))
  dialog.addEventListener('close', () => dialog.remove())
  document.body.append(dialog)
  dialog.showModal()
}
