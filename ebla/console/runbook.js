// The runbook of the project, as a page, and what it says of an alarm.

import { attempt, make, show } from '/console/dom.js'
import { sentence } from '/console/words.js'

const texts = {}

const read = name => texts[name] ??= fetch(`/console/${name}`).then(response => response.ok ? response.text() : '').catch(error => {
  // The next one who asks tries again.
  delete texts[name]
  throw error
})

export const title = 'Runbook'

export function open(place, [anchor]) {
  // Another page may have taken the place when the text comes.
  const inside = make('div', { class: 'waits' })
  show(place, inside)
  attempt(inside, async () => {
    show(inside, make('article', { class: 'panel book' }, blocks(await read('runbook.md'))))
    const section = anchor && document.getElementById(anchor)
    if (section) {
      section.scrollIntoView()
      section.focus({ preventScroll: true })
    }
  })
}

/** Meaning and remedy of the alarm with this id. */
export async function adviceOf(id) {
  const row = await read(`warning-${id}`)
  const [, , , meaning, remedy] = row ? cellsOf(row) : []
  return row ? make('span', {}, inline(sentence(meaning)), '. ', remedy && [make('b', {}, 'Next step: '), inline(remedy), '.']) : ''
}

// A bar in a cell has a backslash before it.
const cellsOf = line => line.split(/(?<!\\)\|/).map(cell => cell.trim().replaceAll('\\|', '|'))

const anchorOf = heading => heading.toLowerCase().replace(/[^\w\s-]/g, '').trim().replaceAll(' ', '-')

/** The blocks of a page in Markdown, as far as the runbook uses it. */
function blocks(markdown) {
  const [found, lines] = [[], markdown.split('\n')]
  const take = belongs => {
    const taken = []
    while (lines.length && belongs(lines[0])) taken.push(lines.shift())
    return taken
  }
  while (lines.length) {
    const line = lines[0]
    const heading = line.match(/^(#+) (.*)/)
    if (line.startsWith('```')) {
      lines.shift()
      found.push(make('pre', { tabindex: 0 }, take(line => !line.startsWith('```')).join('\n')))
      lines.shift()
    } else if (heading) {
      lines.shift()
      found.push(make(`h${heading[1].length}`, { id: anchorOf(heading[2]), tabindex: -1 }, inline(heading[2])))
    } else if (line.startsWith('|')) {
      const [head, , ...rows] = take(line => line.startsWith('|')).map(line => cellsOf(line).slice(1, -1))
      found.push(make('div', { class: 'scroll', tabindex: 0, role: 'group', 'aria-label': head.join(', ') }, make('table', {},
        make('thead', {}, make('tr', {}, head.map(cell => make('th', { scope: 'col' }, inline(cell))))),
        make('tbody', {}, rows.map(row => make('tr', {}, row.map(cell => make('td', {}, inline(cell)))))))))
    } else if (/^(- |\d+\. )/.test(line)) {
      const items = take(line => line !== '').join('\n').split(/\n(?=- |\d+\. )/)
      found.push(make(line.startsWith('-') ? 'ul' : 'ol', {}, items.map(item => make('li', {}, inline(item.replace(/^(- |\d+\. )/, ''))))))
    } else if (line === '') lines.shift()
    else found.push(make('p', {}, inline(take(line => line !== '' && !/^(\||#|```|- |\d+\. )/.test(line)).join(' '))))
  }
  return found
}

/** Code, bold words and links. Other pages lie beside the runbook in the repository. */
function inline(text) {
  return text.split(/(`[^`]+`|\*\*[^*]+\*\*|\[(?:[^\]`]|`[^`]*`)+\]\([^)]+\))/).map(part => {
    const link = part.match(/^\[(.+)\]\((.+)\)$/s)
    if (link) return link[2].startsWith('#') ? make('a', { href: `#/runbook/${link[2].slice(1)}` }, inline(link[1])) : [inline(link[1]), make('small', {}, ` (docs/${link[2]})`)]
    if (part.startsWith('`')) return make('code', {}, part.slice(1, -1))
    return part.startsWith('**') ? make('b', {}, part.slice(2, -2)) : part
  })
}
