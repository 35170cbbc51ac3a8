// Topics of a log: their messages, the groups that consume them, and a message of one's own.

import { ask, get, query, tablePath } from '/console/api.js'
import { bytesOf, percent, told } from '/console/bytes.js'
import { attempt, field, input, make, note, panel, quiet, repeat, show, submit, table } from '/console/dom.js'
import { follower } from '/console/follow.js'
import { page, preview } from '/console/page.js'
import { count, duration, moment, timeOf } from '/console/words.js'

/** Topics that are proposed. */
const TOPICS = 200

/** When a message was appended: its offset begins with the timestamp. */
const written = ({ offset }) => moment(timeOf(`0x${offset.slice(0, 16)}`))

/** The messages of a log. `chooser` is the field in which people choose another table. */
export function openLog(place, name, fields, chooser) {
  const [topic, key, value] = [input('topic', { value: fields.get('topic') ?? '' }), input('message-key'), input('message')]
  const known = make('datalist', { id: 'topics' })
  topic.setAttribute('list', 'topics')
  const [messages, groups] = [make('div', { class: 'waits' }), make('div', { class: 'waits' })]
  const encoded = input => percent(bytesOf(input.value))
  const asked = more => `${tablePath(name)}/messages${query({ topic: encoded(topic), reverse: true, ...more })}`
  const changes = follower(() => `${tablePath(name)}/watch${query({ key: encoded(topic) })}`, message => 'offset' in message && [
    make('span', { class: 'key' }, told(message, 'key')), ' ', preview(message)])
  const begin = () => {
    changes.rest()
    return attempt(messages, () => page(messages, asked, found => table('Messages, newest first', [
      ['Appended', written],
      ['Key', each => make('span', { class: 'key' }, told(each, 'key'))],
      ['Message', each => preview(each), 'main'],
      ['Lane', each => each.lane, 'number wide'],
    ], found), { none: 'This topic has no messages.', behind: last => ({ before: last.offset }) }))
  }
  const append = () => attempt(messages, async () => {
    await ask(`${tablePath(name)}:append${query({ topic: encoded(topic), key: encoded(key) })}`, { method: 'POST', body: bytesOf(value.value) })
    value.value = ''
    note('Message appended.', 'good')
    await begin()
  })
  const look = async () => {
    const all = await get(`${tablePath(name)}/groups`)
    show(groups, all.length === 0 ? quiet('No consumer groups yet.') : table('Consumer groups', [
      ['Topic', each => make('button', { class: 'link key', onclick: () => (topic.value = told(each, 'topic'), begin()) }, told(each, 'topic') || '(no name)')],
      ['Group', each => make('b', {}, told(each, 'group'))],
      ['Lag', each => [count(each.behind), each.behind > 0 && each.oldest_unread_s !== null && ` (${duration(each.oldest_unread_s * 1_000)})`], 'number'],
      ['Consumers', each => count(each.consumers), 'number wide'],
      ['Dead letters', each => each.dead_letters ? make('span', { class: 'state warn' }, count(each.dead_letters)) : '0', 'number'],
    ], all))
  }
  show(place,
    make('form', { class: 'row', onsubmit: submit(begin) }, chooser, field('Topic', topic), known, make('button', {}, 'Show'), changes.button),
    make('div', { class: 'two' }, make('div', { class: 'stack' }, changes.place, panel('Messages, newest first', messages)),
      make('div', { class: 'stack' }, panel('Consumer groups', groups),
        panel('New message', make('form', { class: 'row', onsubmit: submit(append) }, field('Routing key', key), field('Message', value), make('button', {}, 'Append'))))))
  const start = async () => {
    const topics = await get(`${tablePath(name)}/topics?limit=${TOPICS}`).catch(() => [])
    known.append(...topics.map(each => make('option', { value: told(each, 'topic') })))
    if (!topic.value && topics.length) topic.value = told(topics[0], 'topic')
    await begin()
  }
  start()
  const end = repeat(5, () => attempt(groups, look))
  return () => (end(), changes.rest())
}
