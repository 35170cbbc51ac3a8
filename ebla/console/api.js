// Calls to the cluster. Each address below /v1 gives what a command prints with `-o json`.

import { sentence } from '/console/words.js'

/** The answer to a request that was refused or did not arrive. */
export class Refused extends Error {
  constructor(status, told) {
    super(sentence(told.message ?? `the server returned HTTP status ${status}`))
    this.status = status
    this.reason = told.reason ?? ''
    this.isDefinite = told.definite === true
  }
}

/**
 * Asks, and gives the response. A refusal is thrown.
 * @param {string} path @param {RequestInit} [options]
 */
export async function ask(path, { method = 'GET', body, headers, signal } = {}) {
  let response
  try {
    response = await fetch(`/v1/${path}`, { method, body, headers, signal, credentials: 'same-origin' })
  } catch (error) {
    if (signal?.aborted && signal.reason.name !== 'TimeoutError') throw error
    throw new Refused(0, { message: 'The server is not responding.', reason: 'UNAVAILABLE' })
  }
  if (response.ok) return response
  const told = await response.json().catch(() => ({}))
  if (response.status === 401) document.dispatchEvent(new Event('stranger'))
  throw new Refused(response.status, told)
}

/** The object that an address gives. */
export const get = async (path, options) => (await ask(path, options)).json()

/** Gives an order, with the flags of a command as fields. Texts are written as `bytes.js` shows them, unless
    `escaped` is false. */
export function order(path, fields = {}) {
  const body = JSON.stringify({ escaped: true, ...fields })
  return get(path, { method: 'POST', body, headers: { 'content-type': 'application/json' } })
}

/** Fields behind the `?`, without those that are empty. */
export function query(fields) {
  const given = Object.entries(fields).filter(([, value]) => value !== '' && value !== undefined && value !== null && value !== false)
  return given.length ? `?${given.map(([name, value]) => `${name}=${value}`).join('&')}` : ''
}

/**
 * In the typed `row` of a line, numbers keep their digits for `JSON.stringify`. JavaScript would round long ones.
 * @param {string} line
 */
function parseLine(line) {
  const object = JSON.parse(line)
  if (!object.row || !JSON.rawJSON) return object
  return { ...object, row: JSON.parse(line, (_, value, { source }) => typeof value === 'number' ? JSON.rawJSON(source) : value).row }
}

/** Lines of JSON, until they are more than so many bytes: then the rest is left. */
export async function lines(path, bytesMax) {
  const reader = (await ask(path)).body.getReader()
  const decoder = new TextDecoder()
  const found = []
  let [begun, seen] = [[], 0]
  for (;;) {
    const { done, value } = await reader.read()
    if (done) return found
    seen += value.length
    // A line with a long value comes in many pieces: they are joined once, at its end.
    const [end, ...next] = decoder.decode(value, { stream: true }).split('\n')
    begun.push(end)
    if (next.length) {
      const parts = [begun.join(''), ...next]
      begun = [parts.pop()]
      found.push(...parts.filter(Boolean).map(parseLine))
    }
    if (seen > bytesMax && found.length) {
      reader.cancel()
      return found
    }
  }
}

const name = text => encodeURIComponent(text)
export const tablePath = table => `tables/${name(table)}`

/**
 * The address of a file. Its path is in the query, where the browser does not remove `.` and `..`.
 * @param {string} bucket @param {string} path
 */
export const filePath = (bucket, path) => `${tablePath(bucket)}/files/-?path=${name(path)}`
