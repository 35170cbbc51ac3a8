// One row: its value as text, JSON or hex, its older versions, and changes that spare what others have written.

import { ask, get, tablePath, textLines } from '/console/api.js'
import { bytesOf, hexLines, percent, plainText, prettyJson, shown } from '/console/bytes.js'
import { confirmAction } from '/console/dialog.js'
import { attempt, make, note, problem, quiet, show } from '/console/dom.js'
import { live } from '/console/live.js'
import { wholeButton } from '/console/value.js'
import { bytes, moment, timeOf } from '/console/words.js'
import { act } from '/console/write.js'

/** Longest value that can be edited here. */
const EDITED_BYTES = 200_000

/** Lines that are shown of a long value. */
const SHOWN_BYTES = 20_000

/** The search for older versions stays this far within the retention, and takes at most as long. */
const SEARCH_MS = 10_000

const CONFLICT = 'Write conflict: another client changed the row, so your change was not applied.'

export const expiryOf = ({ expires_ms: ms, leased }) => leased ? quiet('Ends with its lease.') : ms && quiet(`Expires ${moment(ms)}.`)

/** Shows the row of a key. */
export function openRow(place, table, key) {
  const [current, editor] = [make('div', { class: 'waits' }), make('div', {})]
  // In the path, the browser would remove the keys `.` and `..`.
  const address = what => `${tablePath(table)}/${what}?key=${percent(bytesOf(key))}`
  show(place, make('h3', { class: 'key' }, key || '(empty key)'), current, editor)
  const describe = () => get(tablePath(table)).then(({ shape, retention_ms }) => ({ key, shape, retention_ms, path: address('rows/-'), watch: address('watch') }))
  return live(current, async () => Promise.all([describe(), read(address('rows/-'))]), ([row, version]) => [
    version ? versions(row, version) : quiet('Row not found.'),
    make('p', { class: 'buttons' }, make('button', { onclick: () => edit(editor, row, version) }, version ? 'Edit' : 'Create')),
  ])
}

/** A version of a row; null when there was none. Only a value that is not JSON itself is decoded by its table's schema. */
async function read(path, isTyped = false) {
  const response = await ask(path, { headers: isTyped ? { accept: 'application/json' } : {} }).catch(error => error.reason === 'KEY_NOT_FOUND' ? null : Promise.reject(error))
  if (!response) return null
  const [ts, type] = [response.headers.get('etag').replace(/\D/g, ''), response.headers.get('content-type')]
  const stored = new Uint8Array(await response.arrayBuffer())
  if (!isTyped && type !== 'text/plain' && stored.length <= EDITED_BYTES && prettyJson(stored) === null) return read(path, true)
  return { ts, type, bytes: stored, expires_ms: Number(response.headers.get('ebla-expires-ms')) || null, toJSON: () => ts }
}

/** The timestamp of the last deletion of a row before a version, from the changes within the retention; null for none. */
async function deletedBefore({ watch, retention_ms: retention }, ts) {
  let deleted = null
  for await (const line of textLines(`${watch}&since=-${Math.max(retention / 2, retention - SEARCH_MS)}ms`, AbortSignal.timeout(SEARCH_MS))) {
    const change = line.startsWith('data:') && JSON.parse(line.slice(5))
    if (change.reason) throw new Error(change.message)
    if (!change.ts) continue
    if (BigInt(change.ts) >= ts) break
    if (!['set', 'resolved'].includes(change.type)) deleted = BigInt(change.ts)
  }
  return deleted
}

/** The current version, and a button that adds the older ones. */
function versions(row, current) {
  const item = (version, at) => make('details', { open: at === 0 },
    make('summary', {}, at === 0 ? 'Current version, ' : 'Older version, ', moment(timeOf(version.ts))), expiryOf(version), value(version, at))
  const list = make('div', {}, item(current, 0))
  let oldest = BigInt(current.ts)
  const before = ts => read(`${row.path}&at=${ts - 1n}`)
  const load = async () => {
    let found = await before(oldest)
    while (!found) {
      const deleted = await deletedBefore(row, oldest)
      if (deleted === null) return older.replaceWith(quiet('The row has no older version within the retention.'))
      list.append(quiet(`Deleted ${moment(timeOf(deleted))}`))
      found = await before(oldest = deleted)
    }
    oldest = BigInt(found.ts)
    list.append(item(found, list.childElementCount))
  }
  const older = make('button', {
    onclick: async () => {
      if (older.ariaBusy) return
      older.ariaBusy = 'true'
      await load().catch(error => error.status === 410 ? older.replaceWith(quiet('Older versions are past the retention period.')) : note(error.message, 'bad'))
      older.ariaBusy = null
    },
  }, 'Load older version')
  return [list, make('div', {}, older)]
}

/** A value in the notations that fit it. */
function value(version, at) {
  const whole = version.bytes
  const part = whole.subarray(0, SHOWN_BYTES)
  const json = whole.length <= EDITED_BYTES ? prettyJson(whole) : null
  const ways = { Text: () => shown(part), ...json && { JSON: () => json }, Hex: () => hexLines(part) }
  const text = make('pre', { class: 'value', tabindex: 0, 'aria-label': 'Value' })
  const first = json ? 'JSON' : whole.length <= SHOWN_BYTES && shown(whole) !== plainText(whole)?.replaceAll('\\', '\\x5c') ? 'Hex' : 'Text'
  const choose = name => {
    text.textContent = ways[name]()
    text.classList.toggle('json', name === 'JSON')
    buttons.forEach(button => button.setAttribute('aria-pressed', button.textContent === name))
  }
  const buttons = Object.keys(ways).map(name => make('button', { id: `way-${at}-${name}`, onclick: () => choose(name) }, name))
  choose(first)
  return make('div', {}, make('p', { class: 'ways' }, buttons, make('small', {}, version.type === 'text/plain' ? 'counter' : bytes(whole.length))), text,
    whole.length > part.length && quiet(`Text and Hex show the first ${bytes(part.length)}. `, wholeButton(() => shown(whole))))
}

const isSame = (one, other) => indexedDB.cmp(one, other) === 0

/** Sets a row, or deletes it without a `body`, if it still has the version that was read. Its expiry stays. Gives false for a conflict. */
async function write(send, { path, shape }, version, body) {
  // Every copy of a crdt table accepts writes, so none can check a condition.
  const isChecked = shape !== 'crdt'
  if (!isChecked && (await read(path))?.ts !== version?.ts) return false
  const condition = isChecked && (version ? { 'if-match': `"${version.ts}"` } : { 'if-none-match': '*' })
  const headers = { ...condition, 'content-type': version?.type ?? 'application/json' }
  const written = send(body && version ? `${path}&ttl=keep` : path, { method: body ? 'PUT' : 'DELETE', body, headers, isIdempotent: isChecked })
  return written.then(() => true, error => error.status === 412 ? false : Promise.reject(error))
}

function edit(place, row, version) {
  if (version && version.bytes.length > EDITED_BYTES) return note('This value is too large for the editor. Use `ebla set`.')
  if (version?.type === 'text/plain') return note('This row is a counter. Change it with `ebla add`.')
  const [text, failed] = [make('textarea', { id: 'new-value', rows: 8, spellcheck: 'false', value: version ? shown(version.bytes) : '' }), make('div', {})]
  const store = (send, expected) => attempt(failed, async () => {
    const body = bytesOf(text.value)
    if (expected && isSame(body, expected.bytes)) return show(place), note('Nothing was changed.')
    if (await write(send, row, expected, body)) return show(place), note('Row saved.', 'good')
    const theirs = await read(row.path)
    show(failed, problem(new Error(`${CONFLICT} Current value:`)), theirs ? value(theirs, 'current') : make('p', {}, '(deleted)'),
      make('p', { class: 'buttons' }, make('button', { onclick: () => show(place) }, 'Discard my change'),
        make('button', { onclick: () => edit(place, row, theirs) }, 'Edit current value'),
        make('button', { onclick: () => act('row.replace', [row.path, theirs, text.value], send => store(send, theirs)) }, 'Replace it')))
  })
  const save = () => act('row.save', [row.path, version, text.value], send => store(send, version))
  const remove = () => confirmAction({
    control: 'row.delete',
    title: 'Delete row',
    intro: make('span', { class: 'key' }, row.key),
    verb: 'Delete',
    run: async send => {
      if (!await write(send, row, version)) throw new Error(CONFLICT)
      show(place)
      return 'Row deleted.'
    },
  })
  // The editor starts with the stored bytes. Only this button changes their white space.
  const indent = () => {
    const json = prettyJson(bytesOf(text.value))
    if (json === null) return show(failed, make('p', { class: 'failed' }, 'The value is not valid JSON, or is nested too deeply.'))
    show(failed)
    text.value = shown(new TextEncoder().encode(json))
  }
  show(place, make('label', { for: 'new-value' }, 'New value'), text, make('small', {}, version?.expires_ms && 'The expiry stays. ', 'Saved exactly as written. Write a non-printable byte as \\xNN, and a backslash as \\x5c.'), failed,
    make('p', { class: 'buttons' }, make('button', { class: 'strong', onclick: save }, 'Save'),
      version && prettyJson(version.bytes) !== null && make('button', { onclick: indent }, 'Indent JSON'),
      version && make('button', { onclick: remove }, 'Delete row'),
      make('button', { onclick: () => show(place) }, 'Close')))
  text.focus()
}
