// Changes of a table as they happen.

import { ask } from '/console/api.js'
import { make, note, panel, quiet, show } from '/console/dom.js'

/** Changes that stay on the page. */
const CHANGES = 50

/**
 * A button that follows changes, and the place where they stand. `address` gives what to watch, and `item` what to show
 * of an event, or nothing.
 */
export function follower(address, item) {
  const [place, state] = [make('div', {}), quiet()]
  let events = null
  const button = make('button', { type: 'button', 'aria-pressed': 'false', onclick: () => events ? rest() : listen() }, 'Follow changes')
  const rest = () => {
    events?.close()
    events = null
    show(state, 'Not following any more.')
    button.setAttribute('aria-pressed', 'false')
  }
  const listen = () => {
    const feed = make('ol', { class: 'feed', 'aria-label': 'Changes', tabindex: 0 })
    show(place, panel('Changes', state, feed))
    show(state, 'Connecting…')
    const path = address()
    events = new EventSource(`/v1/${path}`)
    button.setAttribute('aria-pressed', 'true')
    events.addEventListener('open', () => show(state, `The last ${CHANGES}, newest first.`))
    events.addEventListener('message', event => {
      const shown = item(JSON.parse(event.data))
      if (shown) feed.prepend(make('li', {}, shown))
      while (feed.childElementCount > CHANGES) feed.lastElementChild.remove()
    })
    events.addEventListener('failed', event => (rest(), note(JSON.parse(event.data).message, 'bad')))
    // A browser does not say why it was refused: asking again does.
    events.addEventListener('error', () => {
      if (events?.readyState !== EventSource.CLOSED) return events && show(state, 'The connection is lost, so this is not current. Reconnecting…')
      rest()
      const end = new AbortController()
      ask(path, { signal: end.signal }).then(() => end.abort(), error => note(error.message, 'bad'))
    })
  }
  return { button, place, rest }
}
