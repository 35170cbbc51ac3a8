// Keys and values are bytes. People read and write them as text, in which \xNN is a byte that is no letter, and
// \x5c a backslash.

const utf8 = new TextEncoder()
const strict = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

/** Bytes that are UTF-8 as text; none otherwise. */
export function plainText(bytes) {
  try {
    return strict.decode(bytes)
  } catch {
    return null
  }
}

const hexOf = byte => byte.toString(16).padStart(2, '0')

// Line ends and tabs stay: values have them.
const visible = text => text.replace(/[\0-\x08\x0b-\x1f\x7f\\]/g, letter => `\\x${hexOf(letter.charCodeAt(0))}`)

/** Any bytes as text that can be read back. */
export function shown(bytes) {
  const text = plainText(bytes)
  if (text !== null) return visible(text)
  // Whole letters stay, byte by byte.
  let told = ''
  for (let at = 0; at < bytes.length;) {
    const length = [1, 2, 3, 4].find(length => at + length <= bytes.length && plainText(bytes.subarray(at, at + length)) !== null)
    told += length ? visible(plainText(bytes.subarray(at, at + length))) : `\\x${hexOf(bytes[at])}`
    at += length ?? 1
  }
  return told
}

/** A field of an object of the cluster in the same notation. */
export function told(object, name) {
  const text = String(object[name] ?? '')
  return object.escaped ? shown(bytesOf(text)) : visible(text)
}

/** What people have written, as bytes. */
export function bytesOf(text) {
  const parts = text.split(/((?:\\x[0-9a-f]{2})+)/i).map((part, at) => {
    if (at % 2) return Uint8Array.from(part.split('\\x').slice(1), digits => parseInt(digits, 16))
    if (part.includes('\\')) throw new Error('Write a backslash as \\x5c, and a non-printable byte as \\xNN.')
    return utf8.encode(part)
  })
  const bytes = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0))
  parts.reduce((at, part) => (bytes.set(part, at), at + part.length), 0)
  return bytes
}

/** Bytes as a part of an address. */
export function percent(bytes) {
  const letter = byte => /[\w.~-]/.test(String.fromCharCode(byte)) && byte < 128 ? String.fromCharCode(byte) : `%${hexOf(byte)}`
  return Array.from(bytes, letter).join('')
}

/** Eight bytes a line, with their places and letters: as many as a telephone has space for. */
export function hexLines(bytes) {
  const lines = []
  for (let at = 0; at < bytes.length; at += 8) {
    const part = Array.from(bytes.subarray(at, at + 8))
    const letters = part.map(byte => byte >= 32 && byte < 127 ? String.fromCharCode(byte) : '·').join('')
    lines.push(`${at.toString(16).padStart(4, '0')}  ${part.map(hexOf).join(' ').padEnd(23)} ${letters}`)
  }
  return lines.join('\n')
}

/** Deeper JSON is shown as text: its indentation would grow with the square of its length. */
const JSON_DEPTH = 32

/** JSON indented by two spaces; null for bytes that are not JSON. */
export function prettyJson(bytes) {
  const text = plainText(bytes)
  if (text === null || !/^\s*[[{"]/.test(text)) return null
  try {
    JSON.parse(text)
  } catch {
    return null
  }
  return spread(text)
}

// Only the white space between tokens changes. JSON.parse would round long numbers, reorder keys and drop duplicates.
function spread(text) {
  let [out, depth] = ['', 0]
  const line = () => `\n${'  '.repeat(depth)}`
  for (const [token] of text.matchAll(/"(?:[^"\\]|\\.)*"|[^\s"{}[\],:]+|[{[]\s*[}\]]|[{}[\],:]/g)) {
    if (token === '{' || token === '[') out += token + (++depth, line())
    else if (token === '}' || token === ']') out += (--depth, line()) + token
    else if (/^[{[]/.test(token)) out += token[0] + token.at(-1)
    else out += token === ',' ? token + line() : token === ':' ? ': ' : token
    if (depth > JSON_DEPTH) return null
  }
  return out
}
