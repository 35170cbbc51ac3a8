// What watches, subscriptions and consumers share: how they start, end and queue.

import { CLOSED, type Cluster } from './cluster.js'
import { toEblaError, withDefinite } from './error.js'
import { type CallOptions, Scope } from './scope.js'

/** A live stream. Leaving a `for await` loop closes it. */
export interface Stream<T> extends AsyncIterableIterator<T> {
  /** Ends the stream, and a loop that waits for it. */
  close(): void
}

/** Await it to know that the stream has started, or iterate over it at once. */
export type Opening<T, S = Stream<T>> = Promise<S> & AsyncIterable<T> & Pick<Stream<T>, 'close'>

/** `start` returns the function that waits for the next item. Both must stop their work when the scope ends. The stream also gets `methods`. */
export function openStream<T, M = unknown>(
  cluster: Cluster,
  options: CallOptions,
  start: (scope: Scope) => Promise<() => Promise<T>>,
  methods?: M,
): Opening<T, Stream<T> & M> {
  const scope = new Scope(cluster.lifetime.signal, options?.signal)
  const close = () => scope.abort(CLOSED)
  const started = start(scope)
  function fail(error: unknown) {
    scope.abort(toEblaError(error))
    if (scope.error !== CLOSED) throw withDefinite(scope.error!, true)
  }
  async function* items() {
    try {
      const next = await started
      for (;;) yield await scope.race(next())
    } catch (error) {
      fail(error)
    }
  }
  const generator = items()
  const stream: Stream<T> = {
    close,
    next: () => generator.next(),
    return() {
      close()
      return generator.return()
    },
    [Symbol.asyncIterator]: () => stream,
  }
  const opening = started.catch(fail).then(() => Object.assign(stream, methods))
  // A caller that only iterates gets the error there.
  opening.catch(() => {})
  return Object.assign(opening, { close, [Symbol.asyncIterator]: () => stream })
}

/** A queue with one reader. */
export class Inbox<T> {
  #incoming: T[] = []
  #outgoing: T[] = []
  #wake = () => {}

  push(item: T): void {
    this.#incoming.push(item)
    this.#wake()
  }

  clear(): void {
    this.#incoming = []
    this.#outgoing = []
  }

  async take(): Promise<T> {
    while (!this.#outgoing.length) {
      if (!this.#incoming.length) await new Promise<void>(resolve => (this.#wake = resolve))
      this.#outgoing = this.#incoming.splice(0).reverse()
    }
    return this.#outgoing.pop()!
  }
}
