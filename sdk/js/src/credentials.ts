// The current token, and when to ask for the next one. Only the server decides whether a token is valid.

import { check, EblaError } from './error.js'
import { RENEWAL_LEAD_MS, RENEWAL_TIMEOUT_MS } from './limits.js'
import { type Scope, within } from './scope.js'

/** An access token or a JWT, or a function that returns a current one. */
export type Token = string | (() => string | Promise<string>)

/** The least time between two calls of a function that keeps returning an expiring token. */
const POLL_MS = 200

export class Credentials {
  readonly #source?: Exclude<Token, string>
  readonly #clusterNow: () => number
  #token?: string
  #pending?: Promise<void>
  // Both are wall times of this device, which keep running while it sleeps.
  #expiresAt = Infinity
  #renewAt = Infinity

  constructor(token: Token | undefined, clusterNow: () => number) {
    this.#clusterNow = clusterNow
    if (typeof token === 'function') this.#source = token
    else if (token !== undefined) this.#token = checked(token)
    this.discard(undefined)
  }

  async current(): Promise<string | undefined> {
    if (Date.now() < this.#renewAt) return this.#token
    const renewal = this.#renew()
    // A slow provider delays no call while the old token has time left.
    if (this.#expiresAt - Date.now() < RENEWAL_TIMEOUT_MS) await renewal
    else renewal.catch(() => {})
    return this.#token
  }

  /** Notes that the server has refused a token. Returns whether there may be another. */
  discard(token: string | undefined): boolean {
    if (this.#source && token === this.#token) this.#expiresAt = this.#renewAt = 0
    return this.#source !== undefined
  }

  /** Resolves when `token` has a successor, or `scope` has ended. */
  async replaced(token: string | undefined, scope: Scope): Promise<void> {
    while (token === this.#token && !scope.error) {
      await scope.sleep(Math.min(Math.max(this.#renewAt - Date.now(), POLL_MS), RENEWAL_TIMEOUT_MS))
      if (!scope.error && Date.now() >= this.#renewAt) await this.#renew().catch(() => {})
    }
  }

  #renew(): Promise<void> {
    return (this.#pending ??= this.#fetch().finally(() => (this.#pending = undefined)))
  }

  async #fetch(): Promise<void> {
    try {
      const token = checked(await within(RENEWAL_TIMEOUT_MS, Promise.resolve(this.#source?.())))
      if (token !== this.#token || !this.#expiresAt) this.#expiresAt = Date.now() + lifeMs(token, this.#clusterNow())
      this.#token = token
    } catch (cause) {
      // biome-ignore lint/nursery/noBaseToString: the function may throw anything
      const message = `the token function failed (${String(cause)}): sign in again`
      if (Date.now() >= this.#expiresAt) throw new EblaError('UNAUTHENTICATED', message, { cause, details: { provider: true } })
    }
    const left = this.#expiresAt - Date.now()
    // A token that seems expired may only show that this clock is fast.
    this.#renewAt = Date.now() + (left <= 0 ? RENEWAL_TIMEOUT_MS : Math.max(left - RENEWAL_LEAD_MS, left / 2, POLL_MS))
  }
}

function checked(token: unknown): string {
  check(typeof token === 'string' && /^[!-~]+$/.test(token.trim()), 'a token must be one word of ASCII: give an access token or a JWT')
  return token.trim()
}

/** The remaining life of a JWT. `iat` bounds it if the clock is slow. Other tokens last until they are refused. */
function lifeMs(token: string, now: number): number {
  try {
    const { exp, iat } = JSON.parse(atob(token.split('.')[1].replaceAll('-', '+').replaceAll('_', '/'))) as Record<string, unknown>
    return typeof exp === 'number' ? exp * 1000 - Math.max(now, typeof iat === 'number' ? iat * 1000 : 0) : Infinity
  } catch {
    return Infinity
  }
}
