// One row: its value as text, JSON or hex, its older versions, and changes that spare what others have written.

import { Refused, ask, tablePath } from '/console/api.js'
import { bytesOf, hexLines, percent, plainText, prettyJson, shown } from '/console/bytes.js'
import { make, note, quiet, show } from '/console/dom.js'
import { bytes, moment, timeOf } from '/console/words.js'

/** Longest value that can be edited here. */
const EDITED_BYTES = 200_000

/** Lines that are shown of a long value. */
const SHOWN_BYTES = 20_000

/** Reads the row of a key, and shows it. */
export async function openRow(place, table, key) {
  // In the path, the browser would remove the keys `.` and `..`.
  const path = `${tablePath(table)}/rows/-?key=${percent(bytesOf(key))}`
  const version = await read(path)
  const [old, editor] = [make('div', {}), make('div', {})]
  const versions = [version].filter(Boolean)
  const showOld = () => show(old, versions.map((each, at) => make('details', { open: at === 0 }, make('summary', {}, at === 0 ? 'Current version, ' : 'Older version, ', moment(timeOf(each.ts))), value(each, at))))
  showOld()
  const older = make('button', {
    onclick: async () => {
      const before = BigInt(versions.at(-1).ts) - 1n
      const found = await read(`${path}&at=${before}`).catch(error => {
        note(error.status === 410 ? 'Older versions are past the retention period.' : error.message)
        return undefined
      })
      if (found === null) note('The row did not exist before this version.')
      if (found) versions.push(found), showOld()
      if (!found) older.disabled = true
    },
  }, 'Load older version')
  show(place, make('h3', { class: 'key' }, key || '(empty key)'),
    version ? old : quiet('Row not found.'),
    make('p', { class: 'buttons' }, version && older,
      make('button', { onclick: () => edit(editor, path, version, () => openRow(place, table, key)) }, version ? 'Edit' : 'Create')), editor)
}

/** A version of a row; null when there was none. */
async function read(path) {
  try {
    const response = await ask(path, { headers: { accept: 'application/json' } })
    const isCounter = response.headers.get('content-type') === 'text/plain'
    return { ts: response.headers.get('etag').replaceAll('"', ''), isCounter, bytes: new Uint8Array(await response.arrayBuffer()) }
  } catch (error) {
    if (error instanceof Refused && error.reason === 'KEY_NOT_FOUND') return null
    throw error
  }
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
  return make('div', {}, make('p', { class: 'ways' }, buttons, make('small', {}, version.isCounter ? 'counter' : bytes(whole.length))), text,
    whole.length > part.length && quiet(`Text and Hex show the first ${bytes(part.length)}.`))
}

/** Writes the row only if it still has the version that was read. */
function edit(place, path, version, done) {
  if (version && version.bytes.length > EDITED_BYTES) return note('This value is too large for the editor. Use `ebla set`.')
  if (version?.isCounter) return note('This row is a counter. Change it with `ebla add`.')
  const [text, failed] = [make('textarea', { id: 'new-value', rows: 8, spellcheck: 'false', value: version ? shown(version.bytes) : '' }), make('div', { role: 'alert' })]
  const known = version ? { 'if-match': `"${version.ts}"` } : { 'if-none-match': '*' }
  const send = async (method, headers) => {
    try {
      await ask(path, { method, headers: { ...headers, 'content-type': 'application/json' }, body: method === 'PUT' ? bytesOf(text.value) : undefined })
      note(method === 'PUT' ? 'Row saved.' : 'Row deleted.', 'good')
      done()
    } catch (error) {
      if (error.status !== 412) return show(failed, make('p', { class: 'failed' }, error.message))
      const theirs = await read(path).catch(() => null)
      show(failed, make('p', { class: 'failed' }, 'Write conflict: another client changed the row, so your change was not applied. Current value:'),
        theirs ? value(theirs, 'current') : make('p', {}, '(deleted)'),
        make('p', { class: 'buttons' }, make('button', { onclick: done }, 'Discard my change'),
          make('button', { onclick: () => edit(place, path, theirs, done) }, 'Edit current value')))
    }
  }
  // The editor starts with the stored bytes. Only this button changes their white space.
  const indent = () => {
    const json = prettyJson(bytesOf(text.value))
    if (json === null) return show(failed, make('p', { class: 'failed' }, 'The value is not valid JSON, or is nested too deeply.'))
    show(failed)
    text.value = shown(new TextEncoder().encode(json))
  }
  show(place, make('label', { for: 'new-value' }, 'New value'), text, make('small', {}, 'Saved exactly as written. Write a non-printable byte as \\xNN, and a backslash as \\x5c.'), failed,
    make('p', { class: 'buttons' }, make('button', { class: 'strong', onclick: () => send('PUT', known) }, 'Save'),
      version && prettyJson(version.bytes) !== null && make('button', { onclick: indent }, 'Indent JSON'),
      version && make('button', { onclick: () => send('DELETE', known) }, 'Delete row'),
      make('button', { onclick: () => show(place) }, 'Close')))
  text.focus()
}
