// The WebSocket that the watches of a page share. As event streams, six of them would take all its HTTP/1.1 connections.

import { toBytes } from './bytes.js'
import { type Attempt, CLOSED, type Cluster } from './cluster.js'
import { hasReason, toEblaError } from './error.js'
import { onAbort, Scope } from './scope.js'
import { Socket } from './socket.js'

/** For each client, by server and token. */
const sockets = new WeakMap<Cluster, Map<string, WatchSocket>>()

/** The event stream of a watch, until the scope of `attempt` is aborted. Null if the server or a proxy has no such socket. */
export function openShared(cluster: Cluster, attempt: Attempt, table: string, query: string): Promise<AsyncIterable<Uint8Array> | null> {
  const open = sockets.get(cluster) ?? new Map<string, WatchSocket>()
  const key = `${attempt.url} ${attempt.token}`
  const shared = open.get(key) ?? new WatchSocket(cluster, attempt, () => open.delete(key))
  sockets.set(cluster, open.set(key, shared))
  return shared.watch(attempt.scope, table, query)
}

/** It closes with its last watch. */
class WatchSocket {
  readonly #socket: Socket
  readonly #opened: Promise<boolean>
  #lastWatch = 0
  #watches = 0

  constructor(cluster: Cluster, attempt: Attempt, onEnd: () => void) {
    // It outlives the try that opens it.
    this.#socket = new Socket(cluster.lifetime, { ...attempt, scope: new Scope() })
    onAbort(this.#socket.scope.expireIn(attempt.silenceMs).signal, onEnd)
    this.#opened = this.#open(cluster)
  }

  async watch(scope: Scope, table: string, query: string): Promise<AsyncIterable<Uint8Array> | null> {
    const [socket, watch] = [this.#socket, ++this.#lastWatch]
    let isSent = false
    this.#watches++
    onAbort(scope.signal, () => {
      if (!--this.#watches) socket.scope.abort(CLOSED)
      else if (isSent) socket.request({ type: 'close', watch }).catch(() => {})
    })
    async function* parts() {
      for (let request: object = { type: 'open', watch, table, query }; !scope.error; request = { type: 'read', watch }) {
        isSent = true
        const { text } = await socket.request<{ text: string | null }>(request)
        if (text === null) return
        yield toBytes(text)
      }
    }
    return (await this.#opened) ? parts() : null
  }

  async #open({ transport }: Cluster): Promise<boolean> {
    const { scope } = this.#socket
    const open = () => scope.race(this.#socket.open(transport, '/v1/watches'))
    const isBlocked = (error: unknown) => toEblaError(error).details.upgrade
    try {
      // A server that has just started looks like a proxy without WebSockets, but only once.
      await open().catch(error => (isBlocked(error) ? open() : Promise.reject(toEblaError(error))))
    } catch (error) {
      scope.abort(toEblaError(error))
      if (isBlocked(error) || hasReason(error, 'BAD_REQUEST')) return false
      throw error
    }
    scope.expireIn(Infinity)
    void this.#socket.keepAlive()
    return true
  }
}
