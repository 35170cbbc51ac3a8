// Keys made of several values, which sort as the values do. The format is that of client/src/tuple.rs.

import { type Bytes, fromBinary, fromBytes, isByteArray, toBinary } from './bytes.js'
import { check } from './error.js'

/** Bytes sort before integers, and integers before strings. A string sorts by its UTF-8 bytes. */
export type TupleElement = Uint8Array | bigint | number | string

/** Makes a signed integer unsigned, and keeps the order. */
const BIAS = 2n ** 63n
/** Ends a text, and sorts before all of its bytes. */
const END = '\0'
/** Stands before the bytes 0 and 1 of a text, which become 1 and 2. */
const ESCAPE = '\x01'
const NOT_PACKED = 'the key is not a packed tuple: unpack only keys that `pack` has made'

/** Returns the key of a tuple. It is a prefix of the keys of exactly those tuples that begin with these elements. */
export function pack(elements: readonly TupleElement[]): Uint8Array {
  check(Array.isArray(elements), 'give the elements of a tuple as an array')
  return fromBinary(Array.from(elements, packElement).join(''))
}

/** Returns the tuple of a key, with each integer as a `bigint`. */
export function unpack(key: Bytes): Exclude<TupleElement, number>[] {
  const binary = toBinary(key)
  const elements = []
  for (let at = 0; at < binary.length; ) {
    const kind = binary[at++]
    if (kind === 'i') {
      check(at + 8 <= binary.length, NOT_PACKED)
      elements.push(new DataView(fromBinary(binary.slice(at, at + 8)).buffer).getBigUint64(0) - BIAS)
      at += 8
    } else {
      const end = binary.indexOf(END, at)
      check(end >= 0, NOT_PACKED)
      const bytes = unescapeText(binary.slice(at, end))
      const element = kind === 't' ? fromBytes(bytes) : bytes
      check(kind === 'b' || typeof element === 'string', NOT_PACKED)
      elements.push(element)
      at = end + 1
    }
  }
  return elements
}

function packElement(element: TupleElement): string {
  if (typeof element === 'string') return `t${escapeText(element)}${END}`
  if (isByteArray(element)) return `b${escapeText(element)}${END}`
  const fits = typeof element === 'bigint' ? element === BigInt.asIntN(64, element) : Number.isSafeInteger(element)
  check(fits, 'an element of a tuple must be a string, a Uint8Array, a safe integer, or a bigint of 64 bits')
  const bytes = new Uint8Array(8)
  new DataView(bytes.buffer).setBigUint64(0, BigInt(element) + BIAS)
  return `i${toBinary(bytes)}`
}

const escapeText = (text: Bytes) => toBinary(text).replaceAll(ESCAPE, `${ESCAPE}\x02`).replaceAll(END, `${ESCAPE}\x01`)

function unescapeText(binary: string): Uint8Array {
  const bytes = fromBinary(binary.replaceAll(`${ESCAPE}\x01`, END).replaceAll(`${ESCAPE}\x02`, ESCAPE))
  check(escapeText(bytes) === binary, NOT_PACKED)
  return bytes
}
