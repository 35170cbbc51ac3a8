// Topics of a log: their messages, the groups that consume them, and a message of one's own.

import { get, query, tablePath } from '/console/api.js'
import { bytesOf, percent, told } from '/console/bytes.js'
import { attempt, field, input, make, note, panel, quiet, show, submit, table } from '/console/dom.js'
import { follower } from '/console/follow.js'
import { cannotAsk, livePlace } from '/console/live.js'
import { page, preview } from '/console/page.js'
import { count, duration, moment, timeOf } from '/console/words.js'
import { act } from '/console/write.js'

/** A tablet counts a group's unread messages up to this number. */
const COUNTED = 100_000

/** Topics that are proposed. */
const TOPICS = 200

/** When a message was appended: its offset begins with the timestamp. */
const written = ({ offset }) => moment(timeOf(`0x${offset.slice(0, 16)}`))

/** The messages of a log. `chooser` is the field in which people choose another table. */
export function openLog(place, name, fields, chooser) {
  const [topic, key, value] = [input('topic', { value: fields.get('topic') ?? fields.get('prefix') ?? '' }), input('message-key'), input('message', { required: true })]
  const known = make('datalist', { id: 'topics' })
  topic.setAttribute('list', 'topics')
  const [messages, failed] = [make('div', { class: 'waits' }), make('div', {})]
  const encoded = input => percent(bytesOf(input.value))
  const changes = follower(() => `${tablePath(name)}/watch${query({ key: encoded(topic) })}`, message => 'offset' in message && [
    make('span', { class: 'key' }, told(message, 'key')), ' ', preview(message)])
  const listed = found => table('Messages, newest first', [
    ['Appended', each => [written(each), make('div', { class: 'key soft' }, each.offset)]],
    ['Key', each => make('span', { class: 'key' }, told(each, 'key'))],
    ['Message', each => preview(each), 'main'],
    ['Lane', each => each.lane, 'number wide'],
  ], found)
  const begin = () => attempt(messages, () => {
    changes.rest()
    const wanted = { topic: encoded(topic), reverse: true }
    return page(messages, more => `${tablePath(name)}/messages${query({ ...wanted, ...more })}`, listed, { none: 'This topic has no messages.', behind: last => ({ before: last.offset }) })
  })
  const append = () => act('log.append', [name, topic.value, key.value, value.value], send => attempt(failed, async () => {
    const text = value.value
    show(failed)
    await send(`${tablePath(name)}:append${query({ topic: encoded(topic), key: encoded(key) })}`, { body: text, isIdempotent: true })
    if (value.value === text) value.value = ''
    note('Message appended.', 'good')
    begin()
  }))
  const groups = livePlace(() => get(`${tablePath(name)}/groups`), all => all.length === 0 ? quiet('No consumer groups yet.') : table('Consumer groups', [
    ['Topic', each => make('button', { class: 'link key', onclick: () => (topic.value = told(each, 'topic'), begin()) }, told(each, 'topic') || '(no name)')],
    ['Group', each => make('b', {}, told(each, 'group'))],
    ['Lag', each => [count(each.behind), each.behind >= COUNTED && '+', each.behind > 0 && each.oldest_unread_s !== null && ` (${duration(each.oldest_unread_s * 1_000)})`], 'number'],
    ['Consumers', each => count(each.consumers), 'number wide'],
    ['Dead letters', each => each.dead_letters ? make('span', { class: 'state warn' }, count(each.dead_letters), each.dead_letters >= COUNTED && '+') : '0', 'number'],
  ], all), 5)
  show(place,
    make('form', { class: 'row', onsubmit: submit(begin) }, chooser, field('Topic', topic), known, make('button', {}, 'Show'), changes.button),
    make('div', { class: 'two' }, make('div', { class: 'stack' }, changes.place, panel('Messages, newest first', messages)),
      make('div', { class: 'stack' }, panel('Consumer groups', groups),
        panel('New message', make('form', { class: 'row', onsubmit: submit(append) }, field('Routing key', key), field('Message', value), make('button', {}, 'Append')), failed))))
  get(`${tablePath(name)}/topics?limit=${TOPICS}`).then(topics => {
    known.append(...topics.map(each => make('option', { value: told(each, 'topic') })))
    if (!topic.value && topics.length) topic.value = told(topics[0], 'topic')
    begin()
  }, error => topic.value ? begin() : show(messages, cannotAsk(error)))
  return changes.rest
}
