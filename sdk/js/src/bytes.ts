// Keys and values, and their forms in URLs and JSON.

import { check } from './error.js'

/** A string stands for its UTF-8 bytes. Reads return a string whenever the bytes are UTF-8. */
export type Bytes = string | Uint8Array

/** A `bigint` is a counter. */
export type Value = Bytes | bigint

/** With `escaped`, the byte fields of a JSON object have `\xNN` escapes. */
export interface Escapable {
  escaped?: boolean
}

export type Query = Record<string, Bytes | bigint | number | boolean | undefined>

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })
const BACKSLASH = 0x5c

/** Unlike `instanceof`, this accepts the arrays of other frames and of test sandboxes. */
export const isByteArray = (data: unknown): data is Uint8Array => Object.prototype.toString.call(data) === '[object Uint8Array]'

/** Returns a copy of the bytes of a key or value. A counter is refused. */
export function toBytes(data: Value): Uint8Array {
  if (isByteArray(data)) return new Uint8Array(data)
  check(typeof data === 'string', `expected a string or a Uint8Array, not ${typeof data}: encode it, for example with JSON.stringify`)
  check(data.isWellFormed(), 'the string has a lone surrogate, which UTF-8 cannot hold: call toWellFormed() first')
  return encoder.encode(data)
}

export function fromBytes(bytes: Uint8Array): Bytes {
  try {
    return decoder.decode(bytes)
  } catch {
    return bytes
  }
}

/** One character for each byte. Such strings compare in the order of keys. */
export function toBinary(data: Bytes): string {
  const bytes = toBytes(data)
  let binary = ''
  for (let at = 0; at < bytes.length; at += 4096) binary += String.fromCharCode(...bytes.subarray(at, at + 4096))
  return binary
}

export const fromBinary = (binary: string): Uint8Array => new Uint8Array(binary.length).map((_, at) => binary.charCodeAt(at))

const hex = (byte: number) => byte.toString(16).padStart(2, '0')

export const randomBytes = (count: number) => crypto.getRandomValues(new Uint8Array(count))

export const toHex = (bytes: Uint8Array) => Array.from(bytes, hex).join('')

export function concat(chunks: Uint8Array[]): Uint8Array {
  const bytes = new Uint8Array(chunks.reduce((sum, chunk) => sum + chunk.length, 0))
  let at = 0
  for (const chunk of chunks) {
    bytes.set(chunk, at)
    at += chunk.length
  }
  return bytes
}

/** The text of a byte field in an object that has `escaped`. */
export function escape(data: Bytes): string {
  const text = fromBytes(toBytes(data))
  if (typeof text === 'string') return text.replaceAll('\\', '\\x5c')
  return toBinary(text).replace(/[^ -[\]-~]/g, byte => `\\x${hex(byte.charCodeAt(0))}`)
}

/** Decodes a byte field of an object. */
export function unescape(text: string, { escaped }: Escapable): Bytes {
  if (!escaped) return text
  const bytes = encoder.encode(text)
  let length = 0
  for (let at = 0; at < bytes.length; ) {
    const isEscape = bytes[at] === BACKSLASH
    bytes[length++] = isEscape ? parseInt(String.fromCharCode(bytes[at + 2], bytes[at + 3]), 16) : bytes[at]
    at += isEscape ? 4 : 1
  }
  return fromBytes(bytes.slice(0, length))
}

const percentEncode = (data: Bytes) => toBinary(data).replace(/[^\w.~-]/g, byte => `%${hex(byte.charCodeAt(0))}`)

export function queryString(query: Query): string {
  const field = ([name, value]: [string, Query[string]]) =>
    value === undefined ? [] : `${percentEncode(name)}=${percentEncode(typeof value === 'object' ? value : String(value))}`
  return Object.entries(query).flatMap(field).join('&')
}

/** The path of a table's route. Keys go into the query, where nothing normalizes `..`. */
export function tablePath(table: string, route: string, query: Query = {}): string {
  check(typeof table === 'string' && /[^.]/.test(table), 'give the name of a table as a string')
  return `/v1/tables/${percentEncode(table)}${route}?${queryString(query)}`
}

/** Milliseconds as a duration of the HTTP API. */
export function duration(ms: number | undefined): string | undefined {
  check(ms === undefined || (Number.isFinite(ms) && ms > 0), 'a duration must be a number of milliseconds above 0')
  return ms === undefined ? undefined : `${Math.ceil(ms)}ms`
}
