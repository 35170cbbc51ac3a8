// Assertions for both Node.js and the browser.

/** How long anything may take on a busy machine. */
export const PATIENCE_MS = 40_000

export const sleep = ms => new Promise(resolve => setTimeout(resolve, ms))

const canonical = data =>
  JSON.stringify(data, (_, value) => {
    if (typeof value === 'bigint') return `${value}n`
    return value?.constructor === Object ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1))) : value
  })

export function equal(actual, expected) {
  const [got, wanted] = [actual, expected].map(canonical)
  if (got !== wanted) throw new Error(`got ${got?.slice(0, 1000)}, expected ${wanted?.slice(0, 1000)}`)
}

/** Compares only the fields that `expected` has. */
export const has = (actual, expected) => equal(Object.fromEntries(Object.keys(expected).map(key => [key, actual[key]])), expected)

/** The reason of a rejection, or `undefined` after success. */
export const reasonOf = promise => promise.then(() => undefined).catch(error => error.reason ?? `${error}`)

/** Repeats `attempt` until it does not throw. */
export async function eventually(attempt) {
  const end = Date.now() + PATIENCE_MS
  for (let pause = 1; ; pause = Math.min(2 * pause, 100)) {
    try {
      return await attempt()
    } catch (error) {
      if (Date.now() > end) throw error
    }
    await sleep(pause)
  }
}

export const reaches = (replica, status) => eventually(async () => has(await replica.status(), status))
export const shows = (replica, key, value) => eventually(async () => equal(await replica.get(key), value))
