// The transport of Node.js. Its `fetch` and `WebSocket` take no CA, and an idle `WebSocket` keeps the process alive.

import { randomBytes } from 'node:crypto'
import * as http from 'node:http'
import * as https from 'node:https'
import { pipeline } from 'node:stream'
import type { TLSSocket } from 'node:tls'
import { type Bytes, isByteArray } from './bytes.js'
import { EblaError, toEblaError, withDefinite } from './error.js'
import { CONNECTIONS_MAX } from './limits.js'
import { acceptKey, NodeWebSocket } from './node-websocket.js'
import { onAbort } from './scope.js'
import { bearer, type RawSocket, readError, type Request, type Response, type SocketOptions, type Transport } from './transport.js'

export class NodeTransport implements Transport {
  readonly #ca?: Buffer
  readonly #plain = new http.Agent({ keepAlive: true, maxSockets: CONNECTIONS_MAX })
  readonly #secure = new https.Agent({ keepAlive: true, maxSockets: CONNECTIONS_MAX })

  constructor(ca?: Bytes) {
    this.#ca = ca === undefined ? undefined : Buffer.from(ca)
  }

  fetch(url: string, request: Request, signal: AbortSignal): Promise<Response> {
    return new Promise((resolve, reject) => {
      const { body } = request
      const outgoing = this.#start(url, request, signal, reject).on('response', incoming => resolve(toResponse(incoming)))
      if (body) outgoing.setHeader('content-length', isByteArray(body) ? body.length : body.size)
      if (!body || isByteArray(body)) outgoing.end(body)
      else pipeline(body.stream(), outgoing, error => error && reject(error))
    })
  }

  openSocket(url: string, options: SocketOptions): Promise<RawSocket> {
    const key = randomBytes(16).toString('base64')
    const headers = { ...bearer(options.token), connection: 'upgrade', upgrade: 'websocket', 'sec-websocket-version': '13', 'sec-websocket-key': key }
    return new Promise((resolve, reject) => {
      this.#start(url, { path: '', headers, dedicated: true }, options.signal, reject)
        .on('response', incoming => void readError(toResponse(incoming)).then(reject))
        .on('upgrade', (incoming, socket, head) => {
          socket.unshift(head)
          if (incoming.headers['sec-websocket-accept'] === acceptKey(key)) return resolve(new NodeWebSocket(socket, options))
          socket.destroy()
          reject(new Error('the WebSocket handshake is invalid'))
        })
        .end()
    })
  }

  close(): void {
    this.#plain.destroy()
    this.#secure.destroy()
  }

  #start(url: string, { method, path, headers, dedicated }: Request, signal: AbortSignal, reject: (error: Error) => void) {
    const [protocol, agent] = url.startsWith('https:') ? [https, this.#secure] : [http, this.#plain]
    const outgoing = protocol.request(url + path, { method, headers, ca: this.#ca, agent: dedicated ? false : agent })
    outgoing.on('close', onAbort(signal, () => outgoing.destroy()))
    return outgoing.on('error', cause => {
      if (!(outgoing.socket as TLSSocket | null)?.authorizationError) return reject(withDefinite(toEblaError(cause), isUnsent(cause)))
      const message = `the certificate of ${url} is refused (${cause.message}): check the host name, and pass the cluster's CA as \`ca\``
      reject(new EblaError('UNAVAILABLE', message, { cause, details: { certificate: true } }))
    })
  }
}

function isUnsent(error: NodeJS.ErrnoException): boolean {
  if (error instanceof AggregateError) return error.errors.every(isUnsent)
  return error.syscall === 'connect' || error.syscall === 'getaddrinfo'
}

const toResponse = (incoming: http.IncomingMessage): Response => ({
  status: incoming.statusCode!,
  header: name => incoming.headers[name]?.toString(),
  body: incoming,
})
