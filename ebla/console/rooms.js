// A room or a prefix: its messages and members, and a form to publish and to send requests.

import { get } from '/console/api.js'
import { bytesOf, percent, told } from '/console/bytes.js'
import { attempt, choice, field, input, make, quiet, show, submit, table } from '/console/dom.js'
import { live } from '/console/live.js'
import { jsonPreview } from '/console/page.js'
import { some } from '/console/words.js'
import { act } from '/console/write.js'

export const title = 'Rooms'

/** Messages that stay on the page, and members that it shows. */
const [MESSAGES, MEMBERS] = [200, 200]

/** `escaped` does not apply to `from`. */
const senderOf = ({ from }) => told({ from }, 'from')

const roomPath = (room, action = '') => `rooms/-${action}?room=${percent(bytesOf(room))}`

/** `isPartial`: a server did not answer. */
const roster = (members, total, isPartial) => [
  make('h2', {}, some(total, 'member')),
  table('Members', [['Member', member => member.member], ['Name', senderOf], ['State', member => make('span', { class: 'value' }, told(member, 'state'))]], members.slice(0, MEMBERS)),
  total > Math.min(MEMBERS, members.length) && quiet(`Only ${Math.min(MEMBERS, members.length)} are shown.`),
  isPartial && quiet('A server did not answer. It may have more members.'),
]

export function open(place, _, fields) {
  const kind = choice('kind', [['rooms', 'Room'], ['prefixes', 'Prefix']])
  const name = input('room', { value: fields.get('room') ?? 'lobby', required: true })
  const [group, state] = ['group', 'state'].map(id => input(id, { placeholder: 'optional' }))
  const [target, text] = ['target', 'message'].map(id => input(id, { required: true }))
  const status = make('p', { role: 'status' }, 'Join a room to see its messages.')
  const log = make('div', { class: 'feed', role: 'log', 'aria-label': 'Messages', tabindex: 0 })
  const [people, failed] = [make('div', {}), make('div', {})]
  const say = feed(log, room => (target.value = room, text.focus()))
  let socket = null

  /** A new place for members, so that nothing draws those of the room before. */
  const freshPlace = () => (show(people, make('div', {})), people.firstChild)
  const tell = object => socket.send(JSON.stringify({ ...object, escaped: true }))
  const leave = () => {
    socket?.close()
    socket = null
    show(people)
  }
  const end = why => (leave(), show(status, make('span', { class: 'failed' }, why)))
  const join = () => {
    leave()
    const [joined, isRoom, inGroup] = [name.value, kind.value === 'rooms', group.value]
    const members = isRoom && !inGroup ? memberList(freshPlace(), request => tell({ ...request, room: joined })) : null
    const request = { type: 'join', [kind.value]: [joined], group: inGroup || undefined, state: state.value.replaceAll('\\', '\\x5c'), presence: members !== null }
    const hear = {
      joined: () => (show(status, 'Joined ', make('b', {}, joined), inGroup && ` in the group ${inGroup}`, '.'), members?.list()),
      missed: () => (say.remark('Some messages may have been missed.'), members?.list()),
      who: page => members.addPage(page),
      presence: event => members.apply(event),
      message: message => say.message(message, !isRoom && `in ${told(message, 'room')}`),
      error: ({ message }) => end(`Not joined: ${message}`),
    }
    show(status, 'Joining…')
    show(log)
    target.value = joined
    const opened = socket = new WebSocket(`${location.protocol.replace('http', 'ws')}//${location.host}/v1/rooms`)
    opened.addEventListener('open', () => tell(request))
    opened.addEventListener('message', event => {
      const object = JSON.parse(event.data)
      if (opened === socket) hear[object.type]?.(object)
    })
    opened.addEventListener('close', () => opened === socket && end('Disconnected. Join the room again.'))
  }
  const listMembers = () => {
    const room = name.value
    live(freshPlace(), () => get(`${roomPath(room)}&list=true`), found => roster(found.members, found.next ? found.subscribers : found.members.length, found.partial), 3)
  }

  /** The message is sent as it was typed, and stays in its input until it has arrived. */
  const deliver = (send, action, then) => attempt(failed, async () => {
    const body = text.value
    show(failed)
    then(await send(roomPath(target.value, action), { body }))
    if (text.value === body) text.value = ''
  })
  const publish = () => act('room.publish', [target.value, text.value], send => deliver(send, ':publish', ({ delivered }) => say.remark(`Delivered to ${some(delivered, 'subscriber')}.`)))
  const request = () => act('room.request', [target.value, text.value], send => deliver(send, ':request', reply => say.message(reply, 'replied')))
  show(place, make('h1', {}, 'Rooms'), make('section', { class: 'panel', 'aria-label': 'Room' },
    make('form', { class: 'row', onsubmit: submit(join) },
      field('Subscribe to', kind), field('Name', name), field('Group', group), field('State', state), make('button', {}, 'Join'),
      make('button', { type: 'button', onclick: listMembers }, 'List members')),
    status,
    make('form', { class: 'row', onsubmit: event => (event.preventDefault(), event.submitter?.value ? request() : publish()) },
      field('To room', target), field('Message', text), make('button', {}, 'Publish'), make('button', { value: 'request' }, 'Request')),
    failed, log, people))
  return leave
}

/** Adds messages and remarks to a log. `reply` gets the room for the reply to a request. */
function feed(log, reply) {
  const add = (kind, ...words) => {
    log.prepend(make('div', { class: kind }, words))
    while (log.childElementCount > MESSAGES) log.lastElementChild.remove()
  }
  return {
    remark: words => add('soft', words),
    message(message, detail) {
      const head = [senderOf(message), detail].filter(Boolean).join(' ')
      add('', head && make('div', { class: 'soft' }, head), jsonPreview(message, 'message') ?? make('div', {}, told(message, 'message')),
        message.reply_to && make('button', { class: 'link', onclick: () => reply(message.reply_to) }, 'Reply'))
    },
  }
}

/** Shows the members of a room: the pages of a list, and the presence events since its start. `send` asks for a page. */
function memberList(place, send) {
  const members = new Map()
  /** While pages are missing, the members that had an event since the list began. A page may be older than that. */
  let changed = null
  let [id, isPartial] = [0, false]
  const draw = () => show(place, roster([...members.values().take(MEMBERS)], members.size, isPartial))
  return {
    list() {
      members.clear()
      changed = new Set()
      isPartial = false
      send({ type: 'who', list: true, id: ++id })
    },
    addPage(page) {
      if (page.id !== id) return
      for (const member of page.members) if (!changed.has(member.member)) members.set(member.member, member)
      isPartial ||= page.partial === true
      if (page.next) send({ type: 'who', list: true, after: page.next, id })
      else changed = null
      draw()
    },
    apply(event) {
      changed?.add(event.member)
      if (event.event === 'joined') members.set(event.member, event)
      else members.delete(event.member)
      draw()
    },
  }
}
