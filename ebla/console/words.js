// Numbers and times as people read them.

const whole = new Intl.NumberFormat('en')
const short = new Intl.NumberFormat('en', { maximumSignificantDigits: 2 })

export const count = number => number >= 10 || Number.isInteger(number) ? whole.format(Math.round(number)) : short.format(number)

/** One of two words after a number: `3 tablets`. */
export const some = (number, one, many = `${one}s`) => `${count(number)} ${number === 1 ? one : many}`

export function bytes(number) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']
  let at = 0
  while (number >= 1_000 && at < units.length - 1) [number, at] = [number / 1_024, at + 1]
  return `${at === 0 || number >= 10 ? Math.round(number) : number.toFixed(1)} ${units[at]}`
}

/** Bytes as the cluster reads them back. */
export function exactly(number) {
  const unit = [['GiB', 2 ** 30], ['MiB', 2 ** 20]].find(([, factor]) => number >= factor && number % factor === 0)
  return unit ? `${number / unit[1]}${unit[0]}` : number > 0 ? String(number) : ''
}

const precise = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 })

export const latency = us => us === 0 ? '0' : us < 1_000 ? `${precise.format(us)} µs` : us < 1_000_000 ? `${precise.format(us / 1_000)} ms` : `${precise.format(us / 1_000_000)} s`

export function duration(ms) {
  const seconds = Math.max(0, Math.round(ms / 1_000))
  if (seconds < 100 && seconds !== 60) return `${seconds} s`
  if (seconds < 6_000 && seconds !== 3_600) return `${Math.round(seconds / 60)} min`
  return seconds < 172_800 ? `${Math.round(seconds / 3_600)} h` : `${Math.round(seconds / 86_400)} days`
}

export const ago = ms => `${duration(Date.now() - ms)} ago`

/**
 * The local time of day, with seconds if `step_ms` is below a minute.
 * @param {number} ms
 * @param {number} [step_ms]
 * @returns {string}
 */
export const clock = (ms, step_ms = 60_000) => new Date(ms).toLocaleTimeString('en-GB', { hour: '2-digit', minute: '2-digit', second: step_ms < 60_000 ? '2-digit' : undefined })

/**
 * The local date without the year: `26 Dec`.
 * @param {number} ms
 * @returns {string}
 */
export const day = ms => new Date(ms).toLocaleDateString('en-GB', { day: 'numeric', month: 'short' })

export const moment = ms => new Date(ms).toLocaleString('sv-SE')

/** When a version was written: the upper bits of its timestamp are milliseconds. */
export const timeOf = ts => Number(BigInt(ts) >> 16n)

/** What a server says, as a sentence begins. */
export const sentence = text => text.charAt(0).toUpperCase() + text.slice(1)

export const percent = part => `${Math.round(part * 100)}%`

export const withWarnings = (text, warnings) => [text, ...warnings.map(warning => `Warning: ${warning}.`)].join(' ')

/** Seconds as the cluster reads them back: `15m`. */
export function interval(seconds) {
  const [unit, factor] = [['d', 86_400], ['h', 3_600], ['m', 60], ['s', 1]].find(([, factor]) => seconds % factor === 0) ?? ['ms', 0.001]
  return `${Math.round(seconds / factor)}${unit}`
}
