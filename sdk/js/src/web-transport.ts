// The transport of browsers: `fetch` and `WebSocket`.

import { EblaError } from './error.js'
import { onAbort } from './scope.js'
import { bearer, readError, type Transport } from './transport.js'

export const webTransport: Transport = {
  hasFewConnections: true,
  resends: true,

  async fetch(url, { method, path, headers, body }, signal) {
    // Without cookies, a request cannot get the rights of a console session.
    const init: RequestInit = { method, headers, body: body as BodyInit, signal, cache: 'no-store', credentials: 'omit', redirect: 'error' }
    const response = await fetch(url + path, init).catch((cause: unknown) => {
      const message = `no response from ${url}: check the URL, and that --http-origins names this page's origin`
      throw new EblaError('UNAVAILABLE', message, { definite: false, cause })
    })
    return { status: response.status, header: name => response.headers.get(name) ?? undefined, body: chunksOf(response.body) }
  },

  async openSocket(url, { token, signal, onMessage, onClose }) {
    const socket = new WebSocket(url.replace(/^http/, 'ws'), token ? ['bearer', token] : [])
    socket.onmessage = event => onMessage(event.data as string)
    const unlink = onAbort(signal, () => socket.close())
    await new Promise(resolve => (socket.onopen = socket.onclose = resolve))
    unlink()
    if (socket.readyState === WebSocket.OPEN) return Object.assign(socket, { onclose: onClose })
    // Browsers hide why a handshake failed. A plain request gets the same refusal, or 426 if there is none.
    const response = await this.fetch(url, { path: '', headers: bearer(token) }, signal)
    if (response.status !== 426) throw await readError(response)
    throw new EblaError('UNAVAILABLE', `cannot open a WebSocket to ${url}: check that proxies forward the header Upgrade`, { details: { upgrade: true } })
  },

  close() {},
}

/** Not every browser can iterate over a stream. */
async function* chunksOf(body: ReadableStream<Uint8Array> | null) {
  const reader = body?.getReader()
  for (let next = await reader?.read(); next && !next.done; next = await reader?.read()) yield next.value
}
