// Cancellation and deadlines.

import { check, checkFields, EblaError } from './error.js'
import { BACKOFF_MS_MAX, TIMER_MS_MAX } from './limits.js'

export interface CallOptions {
  /** Milliseconds for the call with all its retries. For a list it applies to each page, and for a stream to its start. */
  timeout?: number
  /** Aborts the call with the reason `INTERRUPTED`. */
  signal?: AbortSignal
}

export function checkTimeout(timeout: unknown): void {
  check(timeout === undefined || (typeof timeout === 'number' && timeout > 0), 'timeout must be a number of milliseconds above 0')
}

export function checkOptions<T extends CallOptions>(options: T, ...known: (keyof T & string)[]): void {
  checkFields(options, [...known, 'timeout', 'signal'])
  checkTimeout(options.timeout)
}

/** Exponential backoff with jitter. */
export const backoffMs = (failures: number) => Math.min(10 * 2 ** failures, BACKOFF_MS_MAX) * (0.5 + Math.random() / 2)

// Calls share one listener on a signal, because Node.js searches all of its listeners to add or remove one.
const listeners = new WeakMap<AbortSignal, Set<() => void>>()

/** Calls `listener` when `signal` aborts, or now if it has. Returns a function that unregisters it. */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  const all = listeners.get(signal) ?? new Set()
  if (!listeners.has(signal)) {
    listeners.set(signal, all)
    signal.addEventListener('abort', () => {
      for (const each of all) each()
    })
  }
  if (signal.aborted) listener()
  else all.add(listener)
  return () => all.delete(listener)
}

/** The lifetime of a call, a try or a stream. It ends with any of its parents. */
export class Scope {
  readonly #controller = new AbortController()
  readonly signal = this.#controller.signal
  readonly #links: (() => void)[] = []
  #timer?: ReturnType<typeof setTimeout>

  constructor(...parents: (AbortSignal | undefined)[]) {
    for (const parent of parents) {
      if (parent && !this.error) this.#links.push(onAbort(parent, () => this.abort(interruption(parent.reason))))
    }
  }

  /** Why it was aborted, if it was. */
  get error(): EblaError | undefined {
    return this.signal.reason as EblaError | undefined
  }

  abort(error: EblaError): void {
    this.release()
    this.#controller.abort(error)
  }

  /** Drops the timer and the links to the parents. */
  release(): void {
    clearTimeout(this.#timer)
    for (const unlink of this.#links) unlink()
  }

  /** Sets the deadline, in place of an earlier one. */
  expireIn(ms: number, message = 'the server is silent: check the network'): this {
    clearTimeout(this.#timer)
    const expire = () => this.abort(new EblaError('TIMED_OUT', message, { definite: false }))
    if (!this.error) this.#timer = setTimeout(expire, Math.min(ms, TIMER_MS_MAX))
    return this
  }

  /** Waits for `work`, or rejects when the scope is aborted. */
  race<T>(work: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const unlink = onAbort(this.signal, () => reject(this.error!))
      void work.then(resolve, reject).finally(unlink)
    })
  }

  /** Returns early when the scope is aborted. */
  async sleep(ms: number): Promise<void> {
    await new Promise<void>(resolve => onAbort(new Scope(this.signal).expireIn(ms).signal, resolve))
  }
}

/** Rejects with `TIMED_OUT` unless `work` settles in time. */
export function within<T>(ms: number, work: Promise<T>): Promise<T> {
  const scope = new Scope().expireIn(ms, `no answer for ${ms} ms: check the network`)
  return scope.race(work).finally(() => scope.release())
}

function interruption(cause: unknown): EblaError {
  return cause instanceof EblaError ? cause : new EblaError('INTERRUPTED', 'the call was aborted by its signal', { definite: false, cause })
}
