// A room: what is said there, and a word of one's own.

import { told } from '/console/bytes.js'
import { field, make, note, show, submit } from '/console/dom.js'
import { jsonPreview } from '/console/page.js'
import { some } from '/console/words.js'

export const title = 'Rooms'

/** Messages that stay on the page. */
const MESSAGES = 200

export function open(place, _, fields) {
  const [room, text] = [['room', fields.get('room') ?? 'lobby'], ['message', '']].map(([id, value]) => make('input', { id, value, required: true, autocomplete: 'off' }))
  const heard = make('div', { class: 'feed', role: 'log', 'aria-label': 'Messages', tabindex: 0 })
  const present = make('p', { role: 'status' }, 'Join a room to see its messages.')
  let [socket, joined, last] = [null, '', 0]

  const send = object => socket.send(JSON.stringify(object))
  const say = (kind, ...words) => {
    heard.prepend(make('div', { class: kind }, words))
    while (heard.childElementCount > MESSAGES) heard.lastElementChild.remove()
  }
  const hear = {
    joined: () => (show(present, 'Joined ', make('b', {}, joined), '.'), send({ type: 'who', room: joined, escaped: true })),
    who: ({ subscribers }) => show(present, 'Joined ', make('b', {}, joined), subscribers > 1 ? `, with ${some(subscribers - 1, 'other subscriber')}.` : ', with no other subscribers.'),
    message: message => {
      // Numbers of a room rise by one.
      if (last && message.seq > last + 1) say('soft', 'Some messages were missed.')
      last = message.seq
      say('', jsonPreview(message, 'message') ?? told(message, 'message'))
    },
    published: ({ delivered }) => say('soft', `Delivered to ${some(delivered, 'subscriber')}.`),
    error: ({ message }) => note(message, 'bad'),
  }
  const leave = () => {
    const old = socket
    socket = null
    old?.close()
  }
  const join = () => {
    leave();
    [joined, last] = [room.value, 0]
    const opened = socket = new WebSocket(`${location.protocol.replace('http', 'ws')}//${location.host}/v1/rooms`)
    opened.addEventListener('open', () => send({ type: 'join', rooms: [joined], escaped: true }))
    opened.addEventListener('message', event => {
      const object = JSON.parse(event.data)
      if (opened === socket) hear[object.type]?.(object)
    })
    opened.addEventListener('close', () => opened === socket && (socket = null, show(present, 'Disconnected. Join the room again.')))
  }
  show(place, make('h1', {}, 'Rooms'), make('section', { class: 'panel', 'aria-label': 'Room' },
    make('form', { class: 'row', onsubmit: submit(join) }, field('Room', room), make('button', {}, 'Join')), present,
    make('form', {
      class: 'row', onsubmit: submit(() => {
        if (socket?.readyState !== WebSocket.OPEN) return note('Join a room first.')
        send({ type: 'publish', room: joined, message: text.value, escaped: true })
        text.value = ''
      }),
    }, field('Message', text), make('button', {}, 'Publish')), heard))
  return leave
}
