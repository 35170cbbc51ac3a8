// @ts-check
// Draws a place from one read of the cluster, and reads again. What it shows is current, or says that it is not.

import { make, show } from '/console/dom.js'
import { clock } from '/console/words.js'

/** A read that takes longer marks the place as not current. */
const SLOW_MS = 10_000

/** A place that is read periodically is drawn at least this often, because it can show ages. */
const REDRAW_MS = 30_000

/** The function that reads each place again. @type {Map<HTMLElement, () => Promise<void>>} */
const views = new Map()

/** A button that is replaced between its press and its release gets no click. */
let released = Promise.resolve()
addEventListener('pointerdown', () => {
  released = new Promise(resolve => {
    setTimeout(resolve, 1_000)
    addEventListener('pointerup', () => setTimeout(resolve), { once: true })
  })
}, true)

/** Reads every place again. Until its answer comes, a place is marked as busy, because it may show an old state. */
export function refreshAll() {
  for (const [place, refresh] of views) {
    place.ariaBusy = 'true'
    refresh()
  }
}

document.addEventListener('visibilitychange', () => document.hidden || refreshAll())

/** A missing right or worker is no fault. @param {{ message: string, status?: number, reason?: string }} error */
export const cannotAsk = ({ message, status, reason }) =>
  make('p', status === 403 || reason === 'NO_WORKER' ? { class: 'quiet' } : { class: 'failed', role: 'alert' }, `Cannot ask. ${message}`)

/**
 * Shows `draw(await read())` in a place: now, after each action of the user, and when the tab comes to the front.
 * That ends when the place leaves the page, or is given to `live` again.
 * @template T
 * @param {HTMLElement} place
 * @param {() => Promise<T>} read
 * @param {(state: T) => unknown} draw
 * @param {number | (() => number)} [seconds] Also reads with this period. Without one, the place shows when it was read.
 * @returns {Promise<void>} Resolves after the first read.
 */
export function live(place, read, draw, seconds) {
  let [turn, timer, readAt, drawnAt, drawn] = [0, 0, 0, 0, '']
  const [stale, age] = [make('p', { class: 'hint warn', role: 'alert' }), make('span', {})]
  const footer = !seconds && make('small', { class: 'age' }, age, ' ', make('button', { class: 'link', onclick: refresh }, 'Read again'))

  /** @param {T} state */
  function succeed(state) {
    const json = JSON.stringify([state])
    readAt = Date.now()
    if (json !== drawn || (seconds && readAt - drawnAt > REDRAW_MS)) {
      show(place, draw(state), footer)
      ;[drawn, drawnAt] = [json, readAt]
    }
    stale.remove()
    age.textContent = `As of ${clock(readAt, 1)}.`
  }

  /** The last state stays through an outage, but not through a refusal. @param {{ message: string, status?: number }} error */
  function fail(error) {
    const { status = 0, message } = error
    if (!drawn || (status >= 400 && status < 500 && status !== 429)) {
      drawn = ''
      return show(place, cannotAsk(error))
    }
    show(stale, `Cannot ask, so this is not current. It was read at ${clock(readAt, 1)}. ${message}`)
    if (!stale.isConnected) place.prepend(stale)
  }

  async function refresh() {
    const own = ++turn
    const isWanted = () => own === turn && views.get(place) === refresh
    clearTimeout(timer)
    if (views.get(place) !== refresh) return
    if (own > 1 && !place.isConnected) return void views.delete(place)
    if (own > 1 && document.hidden) return
    timer = setTimeout(() => isWanted() && drawn && fail({ message: 'The server is slow to answer.' }), SLOW_MS)
    let hasFailed = false
    try {
      const state = await read()
      await released
      if (isWanted()) succeed(state)
    } catch (error) {
      hasFailed = true
      if (isWanted()) fail(/** @type {Error} */ (error))
    }
    if (!isWanted()) return
    place.ariaBusy = null
    clearTimeout(timer)
    const period = typeof seconds === 'function' ? seconds() : seconds ?? (hasFailed ? 5 : 0)
    if (period) timer = setTimeout(refresh, period * 1_000)
  }

  views.set(place, refresh)
  place.ariaBusy = 'true'
  return refresh()
}

/** A new place that `live` fills. @template T @param {() => Promise<T>} read @param {(state: T) => unknown} draw @param {number | (() => number)} [seconds] */
export function livePlace(read, draw, seconds) {
  const place = make('div', { class: 'waits' })
  live(place, read, draw, seconds)
  return place
}
