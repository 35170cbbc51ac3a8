// Reads from the cluster. Each address below /v1 gives what a command prints with `-o json`.

import { sentence } from '/console/words.js'

/** A read that takes longer has no answer. */
const PATIENCE_MS = 60_000

/** Aborted when access ends. That stops every request, and refuses new ones. */
export const access = new AbortController()

/** The answer to a request that was refused or did not arrive. */
export class Refused extends Error {
  constructor(status, told) {
    super(sentence(told.message ?? `the server returned HTTP status ${status}`))
    this.status = status
    this.reason = told.reason ?? ''
    /** Whether the request is known to have had no effect. The errors of a proxy have only their status. */
    this.isDefinite = told.definite ?? (status >= 400 && status < 500)
  }
}

export const noAnswer = () => new Refused(0, { message: 'The server is not responding.', reason: 'UNAVAILABLE' })

/** The error for a status other than success. */
export function refusal(status, told) {
  if (status === 401) document.dispatchEvent(new Event('stranger'))
  return new Refused(status, told)
}

/**
 * Sends a request, and gives the response. A refusal is thrown. Pages read with the functions below, and write with `write.js`.
 * @param {string} path @param {RequestInit} [options]
 */
export async function request(path, { method, body, headers, signal } = {}) {
  let response
  try {
    response = await fetch(`/v1/${path}`, { method, body, headers, signal: AbortSignal.any([access.signal, signal ?? access.signal]) })
  } catch (error) {
    throw signal?.aborted && signal.reason.name !== 'TimeoutError' ? error : noAnswer()
  }
  if (response.ok) return response
  throw refusal(response.status, await response.json().catch(() => ({})))
}

/** Reads an address. @param {string} path @param {{ headers?: HeadersInit, signal?: AbortSignal }} [options] */
export const ask = (path, { headers, signal = AbortSignal.timeout(PATIENCE_MS) } = {}) => request(path, { headers, signal })

/** The object that an address gives. @param {string} path @param {{ signal?: AbortSignal }} [options] */
export const get = async (path, options) => (await ask(path, options)).json()

/** A POST that changes nothing: a query, a search or a dry run. @param {string} path @param {RequestInit} options */
export const lookUp = (path, options) => request(path, { ...options, method: 'POST' })

/** The options of a request with a JSON body. */
export const json = fields => ({ body: JSON.stringify(fields), headers: { 'content-type': 'application/json' } })

/** Fields behind the `?`, without those that are empty. */
export function query(fields) {
  const given = Object.entries(fields).filter(([, value]) => value !== '' && value !== undefined && value !== null && value !== false)
  return given.length ? `?${given.map(([name, value]) => `${name}=${value}`).join('&')}` : ''
}

/**
 * In the typed `row` of a line, numbers keep their digits for `JSON.stringify`. JavaScript would round long ones.
 * @param {string} line
 */
export function parseLine(line) {
  const object = JSON.parse(line)
  if (!object.row || !JSON.rawJSON) return object
  return { ...object, row: JSON.parse(line, (_, value, { source }) => typeof value === 'number' ? JSON.rawJSON(source) : value).row }
}

/** The lines of an answer, as they arrive. @param {string} path @param {AbortSignal} [signal] */
export async function* textLines(path, signal) {
  const reader = (await ask(path, { signal })).body.pipeThrough(new TextDecoderStream()).getReader()
  // A line with a long value comes in many pieces: they are joined once, at its end.
  let begun = []
  try {
    for (;;) {
      const { done, value } = await reader.read().catch(() => Promise.reject(noAnswer()))
      if (done) return
      const [end, ...next] = value.split('\n')
      begun.push(end)
      if (!next.length) continue
      const whole = [begun.join(''), ...next]
      begun = [whole.pop()]
      yield* whole.filter(Boolean)
    }
  } finally {
    reader.cancel().catch(() => {})
  }
}

const name = text => encodeURIComponent(text)
export const tablePath = table => `tables/${name(table)}`

/**
 * The address of a file. Its path is in the query, where the browser does not remove `.` and `..`.
 * @param {string} bucket @param {string} path
 */
export const filePath = (bucket, path) => `${tablePath(bucket)}/files/-?path=${name(path)}`
