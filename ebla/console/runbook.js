// The runbook of the project, as a page, and what it says of an alarm. The server has parsed its Markdown.

import { attempt, make, show } from '/console/dom.js'

let tree = null

/** The runbook as an `article`. */
async function article() {
  // After a failure, the next one who asks tries again.
  tree ??= await (await fetch('/console/runbook.json')).json()
  return build(tree)
}

export const title = 'Runbook'

export function open(place, [anchor]) {
  // Another page may have taken the place when the text comes.
  const inside = make('div', { class: 'waits' })
  show(place, inside)
  attempt(inside, async () => {
    show(inside, Object.assign(await article(), { className: 'panel book' }))
    const section = anchor && document.getElementById(anchor)
    if (section) {
      section.scrollIntoView()
      section.focus({ preventScroll: true })
    }
  })
}

/** Meaning and remedy of the alarm with this id: the last two cells of its row. */
export async function adviceOf(id) {
  const row = [...(await article()).querySelectorAll('tr')].find(({ cells }) => cells[0].textContent === id)
  if (!row) return ''
  const [meaning, remedy] = [...row.cells].slice(-2).map(cell => [...cell.childNodes, /[.?]$/.test(cell.textContent) ? ' ' : '. '])
  return make('span', { class: 'advice' }, meaning, make('b', {}, 'Next step: '), remedy)
}

const anchorOf = heading => heading.toLowerCase().replace(/[^\w\s-]/g, '').trim().replaceAll(' ', '-')

/** A node is a text, or [tag, attributes, ...children]. */
function build(node) {
  if (typeof node === 'string') return node
  const [tag, attributes, ...rest] = node
  const children = rest.map(build)
  if (tag === 'a') {
    // Other pages lie beside the runbook in the repository.
    const { href } = attributes
    return href.startsWith('#') ? make('a', { href: `#/runbook/${href.slice(1)}` }, children) : [children, make('small', {}, ` (${href.includes(':') ? '' : 'docs/'}${href})`)]
  }
  if (tag === 'thead') return make('thead', {}, make('tr', {}, children))
  if (tag === 'table') {
    const [head, ...rows] = children
    const label = [...head.rows[0].cells].map(cell => cell.textContent).join(', ')
    return make('div', { class: 'scroll', tabindex: 0, role: 'group', 'aria-label': label }, make('table', {}, head, make('tbody', {}, rows)))
  }
  const element = make(tag, { ...attributes, tabindex: tag === 'pre' && 0 }, children)
  return /^h\d$/.test(tag) ? Object.assign(element, { id: anchorOf(element.textContent), tabIndex: -1 }) : element
}
