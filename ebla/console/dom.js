// Makes and replaces elements. Every text from the cluster becomes a text node here, and never markup.

/** An element with attributes, listeners (`onclick`) and children. */
export function make(tag, attributes, ...children) {
  return finish(document.createElement(tag), attributes, children)
}

/** The same for a drawing. */
export function draw(tag, attributes, ...children) {
  return finish(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children)
}

function finish(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (value === undefined || value === null || value === false) continue
    if (typeof value === 'function') element.addEventListener(name.slice(2), value)
    else if (name === 'style') for (const [property, to] of Object.entries(value)) element.style.setProperty(property, to)
    else if (name === 'value') element.value = value
    else element.setAttribute(name, value === true ? '' : value)
  }
  element.append(...children.flat(9).filter(child => child !== null && child !== undefined && child !== false))
  return element
}

const CONTROLS = 'a, button, input, select, textarea, [tabindex]'

/**
 * Replaces what is in a place. No element stays, because its listeners would hold old data. The focus and the scroll
 * positions pass to the new ones.
 */
export function show(place, ...children) {
  const focused = place.contains(document.activeElement) ? document.activeElement : null
  const position = [...place.querySelectorAll(CONTROLS)].indexOf(focused)
  const scrolled = [...place.querySelectorAll('.scroll')].map(each => each.scrollLeft)
  const next = make('div', {}, ...children)
  // A screen reader would announce the same text again.
  if (!next.firstElementChild && !place.firstElementChild && next.textContent === place.textContent) return
  place.replaceChildren(...next.childNodes)
  place.querySelectorAll('.scroll').forEach((each, at) => scrolled[at] && each.scrollTo(scrolled[at], 0))
  const heir = focused?.id ? document.getElementById(focused.id) : place.querySelectorAll(CONTROLS)[position]
  if (heir && heir.textContent === focused.textContent) heir.focus({ preventScroll: true })
}

/** A table: `columns` are [title, cell of a row, class]. Columns of the class `wide` need a wide panel. */
export function table(caption, columns, rows) {
  const head = columns.map(([title, , kind]) => make('th', { scope: 'col', class: kind }, title || make('span', { class: 'unseen' }, 'Actions')))
  const cells = row => columns.map(([, cell, kind]) => make('td', { class: kind }, cell(row)))
  return make('div', { class: 'scroll', tabindex: 0, role: 'group', 'aria-label': caption },
    make('table', {}, make('caption', { class: 'unseen' }, caption),
      make('thead', {}, make('tr', {}, head)),
      make('tbody', {}, rows.map(row => make('tr', {}, cells(row))))))
}

/** A part of a page with a heading. */
export function panel(title, ...children) {
  return make('section', { class: 'panel' }, make('h2', {}, title), ...children)
}

/** A remark that asks for no attention. */
export const quiet = (...words) => make('p', { class: 'quiet' }, words)

/** What is known of a thing: [name, value] each. */
export function factList(facts) {
  return make('dl', {}, facts.map(([name, value]) => make('div', {}, make('dt', {}, name), make('dd', {}, value))))
}

/** An input for a name, a key or a number: nothing that a browser knows better. */
export const input = (id, attributes) => make('input', { id, autocomplete: 'off', spellcheck: 'false', ...attributes })

/** A named input: `input` is an element with an id. */
export function field(name, input, hint) {
  return make('div', { class: 'field' }, make('label', { for: input.id }, name), input,
    hint && make('small', {}, hint))
}

/** Names an input after the field of the request that it fills, so that a refusal can name its label. */
export const named = (name, element) => Object.assign(element, { name })

export function choice(id, options, chosen, onchange) {
  const option = each => {
    const [value, name] = Array.isArray(each) ? each : [each, each]
    return make('option', { value, selected: String(value) === String(chosen ?? '') }, name)
  }
  return make('select', { id, onchange }, options.map(option))
}

/** Brings into sight what was chosen from a list. On a telephone it does not stand beside the list. */
export const reveal = place => place.closest('section')?.scrollIntoView({ block: 'nearest' })

/** Why something did not succeed. A write with an unknown outcome has not failed. */
export const problem = error => make('p', { class: error.isUnknown ? 'hint warn' : 'failed', role: 'alert' }, error.message)

/** The same as a note. */
export const noteProblem = error => note(error.message, error.isUnknown ? 'warn' : 'bad')

/** Does some work for a place, which says why it failed. If the place has left the page, a note does. */
export async function attempt(place, work) {
  try {
    await work()
  } catch (error) {
    if (place.isConnected) show(place, problem(error))
    else noteProblem(error)
  }
}

/** What a form does in place of leaving the page. */
export const submit = work => event => (event.preventDefault(), work())

/** A box to tick. */
export const tick = (id, checked = false) => make('input', { id, type: 'checkbox', checked })

/** Tells people something that is no part of a page, for some seconds. */
export function note(text, kind = '') {
  const told = make('p', { class: `note ${kind}` }, text)
  document.getElementById('notes')?.append(told)
  setTimeout(() => told.remove(), { bad: 12_000, warn: 30_000 }[kind] ?? 6_000)
}

/** Opens a dialog, which closes with its page. */
export function modal(attributes, ...children) {
  const dialog = make('dialog', attributes, ...children)
  const close = () => dialog.close()
  addEventListener('hashchange', close)
  dialog.addEventListener('close', () => (removeEventListener('hashchange', close), dialog.remove()))
  document.body.append(dialog)
  dialog.showModal()
  return dialog
}
