// @ts-check
// Every write of the console. One action is one write, and a lost answer is no failure.

import { Refused, access, noAnswer, refusal, request } from '/console/api.js'
import { refreshAll } from '/console/live.js'

/** An action is ignored for this long after the same one began. */
const DOUBLE_CLICK_MS = 500

/** The pauses before the retries of an idempotent write. They outlast a failover. */
const RETRIES_MS = [200, 1_000, 3_000]

/**
 * @typedef {object} Write
 * @property {string} [method] POST by default.
 * @property {string | Blob | Uint8Array<ArrayBuffer>} [body]
 * @property {Record<string, string>} [headers]
 * @property {boolean} [isIdempotent] The route takes an `Idempotency-Key`, so a retry finds out the outcome.
 * @property {AbortSignal} [signal]
 * @property {(bytes: number) => void} [onprogress]
 * @typedef {(path: string, write?: Write) => Promise<any>} Send Gives the JSON of the answer.
 */

/** A write that may or may not have taken effect. */
export class Unknown extends Error {
  isUnknown = true

  /** @param {string} cause */
  constructor(cause) {
    super(`The outcome is unknown: it may have committed. Check that before you repeat it. (${cause})`)
  }
}

/** The actions that are in flight, or have just begun. @type {Set<string>} */
const recent = new Set()

/** The idempotency tokens of actions with an unknown outcome, which their repetition uses again. @type {Map<string, string>} */
const unsettled = new Map()

/** The second click of a double click can hit a button that the first one has put there. */
let isSecondClick = false
addEventListener('click', ({ detail }) => {
  isSecondClick = detail > 1
  setTimeout(() => { isSecondClick = false })
}, true)

/** `randomUUID` needs HTTPS. */
export const randomId = () => crypto.getRandomValues(new Uint32Array(4)).join('-')

/** @param {number} ms */
const pause = ms => new Promise(resolve => setTimeout(resolve, ms))

/**
 * Runs an action of the user, unless it repeats the one before. Afterwards everything on the screen is read again.
 * @template T
 * @param {string} control Names the button. The browser test has a case for each name.
 * @param {unknown} input What the user has entered or chosen. With other input it is another action.
 * @param {(send: Send) => Promise<T>} work
 * @returns {Promise<T | undefined>} Undefined if the action is ignored.
 */
export async function act(control, input, work) {
  const action = JSON.stringify([control, input])
  if (recent.has(action) || isSecondClick) return undefined
  recent.add(action)
  const doubleClick = pause(DOUBLE_CLICK_MS)
  try {
    return await work((path, write = {}) => send(action, path, write))
  } finally {
    doubleClick.then(() => recent.delete(action))
    refreshAll()
  }
}

/** @param {string} action @param {string} path @param {Write} write */
async function send(action, path, { method = 'POST', isIdempotent, ...write }) {
  const id = (isIdempotent && unsettled.get(action)) || randomId()
  const headers = { ...write.headers, [isIdempotent ? 'idempotency-key' : 'ebla-request-id']: id }
  const pauses = isIdempotent ? [...RETRIES_MS] : []
  let mayHaveArrived = unsettled.delete(action)
  for (;;) {
    try {
      return await (write.onprogress ? upload : transmit)(path, { ...write, method, headers })
    } catch (error) {
      // After a lost answer, only the server that remembers the token can say that the write did not happen.
      if (error instanceof Refused && error.isDefinite && (!mayHaveArrived || [400, 412].includes(error.status))) throw error
      mayHaveArrived = true
      const ms = write.signal?.aborted || access.signal.aborted ? undefined : pauses.shift()
      if (ms === undefined) {
        if (isIdempotent) unsettled.set(action, id)
        throw new Unknown(write.signal?.aborted ? 'It was cancelled.' : /** @type {Error} */ (error).message)
      }
      await pause(ms)
    }
  }
}

/** @param {string} path @param {Write} write */
async function transmit(path, write) {
  return (await request(path, write)).json().catch(() => Promise.reject(noAnswer()))
}

/** `fetch` reports no progress. @param {string} path @param {Write} write */
const upload = (path, { method = 'PUT', body, headers = {}, signal = access.signal, onprogress }) => new Promise((resolve, reject) => {
  const ended = AbortSignal.any([signal, access.signal])
  ended.throwIfAborted()
  const sent = new XMLHttpRequest()
  sent.open(method, `/v1/${path}`)
  sent.responseType = 'json'
  for (const [name, value] of Object.entries(headers)) sent.setRequestHeader(name, value)
  sent.upload.onprogress = ({ loaded }) => onprogress?.(loaded)
  sent.onabort = sent.onerror = () => reject(noAnswer())
  sent.onload = () => sent.status === 200 ? resolve(sent.response) : reject(refusal(sent.status, sent.response ?? {}))
  ended.addEventListener('abort', () => sent.abort())
  sent.send(body)
})
