// Renews a lease or a lock in the background.
//
//   request sent        next renewal                      signal aborts         earliest expiry
//        │───────────────────│─────────────────────────────────────│───────────────────│
//        0                 ttl/4                                 3·ttl/4              ttl
//
// The time counts from when a successful request was sent, which is before the server's time begins. The last quarter is the
// holder's time to stop, and covers clocks that run at different rates.

import type { Cluster, RetryOptions } from './cluster.js'
import { EblaError, isContended, toEblaError } from './error.js'
import { type CallOptions, checkOptions, Scope } from './scope.js'
import { readBytes, type Request } from './transport.js'

/** A lease or a lock that the server has granted. */
export interface Grant {
  ttl: number
  /** When the request for it was sent, as `performance.now()`. */
  sentAt: number
  /** The reason of the error once it has ended. */
  reason: string
  renew: Request
  release: Request
}

export class Renewal {
  readonly #cluster: Cluster
  readonly #grant: Grant
  readonly #scope: Scope
  #sentAt: number
  #timer?: ReturnType<typeof setTimeout>
  #isReleased = false

  /** A grant that took long is renewed first, because nobody knows when its time began. */
  static async start(cluster: Cluster, grant: Grant, { timeout, signal }: CallOptions): Promise<Renewal> {
    const renewal = new Renewal(cluster, grant)
    try {
      if (performance.now() >= grant.sentAt + grant.ttl / 4) renewal.#sentAt = await renewal.#renew({ timeout, signal })
    } catch (error) {
      void renewal.dispose()
      throw error
    }
    renewal.#run().catch(error => renewal.#scope.abort(toEblaError(error))).finally(() => clearTimeout(renewal.#timer))
    return renewal
  }

  private constructor(cluster: Cluster, grant: Grant) {
    this.#cluster = cluster
    this.#grant = grant
    this.#scope = new Scope(cluster.lifetime.signal)
    this.#sentAt = grant.sentAt
  }

  /** It reads the clock, because no timer fires while the program blocks the event loop. */
  get signal(): AbortSignal {
    if (!this.#msUntil(3 / 4)) this.#lose()
    return this.#scope.signal
  }

  async release(options: CallOptions): Promise<void> {
    checkOptions(options)
    if (this.#isReleased) return
    this.#scope.abort(new EblaError(this.#grant.reason, 'it was released: begin again'))
    await this.#cluster.change(this.#grant.release, { ...options, recovers: isContended }).catch((error: EblaError) => {
      // An earlier try may have released it.
      if (error.reason !== this.#grant.reason || error.definite) throw error
    })
    this.#isReleased = true
  }

  /** Never fails. If the release does, the time to live runs out instead. */
  dispose(): Promise<void> {
    return this.release({ timeout: Math.min(this.#grant.ttl, this.#cluster.timeout) }).catch(() => {})
  }

  async #run(): Promise<void> {
    for (;;) {
      clearTimeout(this.#timer)
      this.#timer = setTimeout(() => this.#lose(), this.#msUntil(3 / 4))
      await this.#scope.sleep(this.#msUntil(1 / 4))
      // The timeout lets a silent server use only half of the time that is left.
      const sentAt = await this.#renew({ signal: this.signal, resumes: true, timeout: this.#grant.ttl / 2 })
      this.signal.throwIfAborted()
      this.#sentAt = sentAt
    }
  }

  /** Returns when the successful try was sent. It does not queue behind the program's other requests. */
  #renew(options: RetryOptions): Promise<number> {
    return this.#cluster.retry({ ...options, recovers: error => !error.definite || isContended(error) }, async attempt => {
      const sentAt = performance.now()
      await readBytes(await this.#cluster.send(attempt, { ...this.#grant.renew, dedicated: true }))
      return sentAt
    })
  }

  #msUntil(shareOfTtl: number): number {
    return Math.max(this.#sentAt + shareOfTtl * this.#grant.ttl - performance.now(), 0)
  }

  #lose(): void {
    this.#scope.abort(new EblaError(this.#grant.reason, 'no renewal has succeeded in time: stop the work, and begin again'))
  }
}
