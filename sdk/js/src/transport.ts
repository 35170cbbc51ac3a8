// What the client needs of its platform, and readers of responses. A transport knows nothing of retries.

import { concat, toBytes } from './bytes.js'
import { EblaError, fromWire, type WireError } from './error.js'
import { parse, stringify } from './json.js'

export interface Request {
  method?: string
  path: string
  headers?: Record<string, string>
  body?: Uint8Array | Blob
  /** Uses its own connection, outside of the pool, and tolerates the silence of an idle watch. */
  dedicated?: boolean
}

export interface Response {
  status: number
  header(name: string): string | undefined
  body: AsyncIterable<Uint8Array>
}

export interface SocketOptions {
  token: string | undefined
  /** Aborts the handshake. */
  signal: AbortSignal
  onMessage: (text: string) => void
  onClose: () => void
}

export interface RawSocket {
  send(text: string): void
  close(code: number): void
}

export interface Transport {
  /** Whether the platform allows only a few HTTP connections to a host. */
  readonly hasFewConnections?: boolean
  /** Whether the platform may itself resend a request when its connection breaks. */
  readonly resends?: boolean
  /** Rejects with a definite `EblaError` only if nothing was sent. */
  fetch(url: string, request: Request, signal: AbortSignal): Promise<Response>
  openSocket(url: string, options: SocketOptions): Promise<RawSocket>
  close(): void
}

export const post = (path: string, fields: object): Request => ({ method: 'POST', path, body: toBytes(stringify(fields)) })

export const bearer = (token: string | undefined): Record<string, string> => (token ? { authorization: `Bearer ${token}` } : {})

export async function readBytes({ body }: Response): Promise<Uint8Array> {
  const chunks = []
  for await (const chunk of body) chunks.push(chunk)
  return concat(chunks)
}

export const readJson = async <T>(response: Response) => parse<T>(new TextDecoder().decode(await readBytes(response)))

/** Yields only complete lines. */
export async function* readLines(body: AsyncIterable<Uint8Array>): AsyncGenerator<string, void> {
  const decoder = new TextDecoder()
  let rest = ''
  for await (const chunk of body) {
    const lines = decoder.decode(chunk, { stream: true }).split('\n')
    lines[0] = rest + lines[0]
    rest = lines.pop()!
    yield* lines
  }
}

/** The error in a response, which may come from a proxy. */
export async function readError(response: Response): Promise<EblaError> {
  const { status } = response
  const wire = await readJson<WireError | null>(response).catch(() => null)
  const retryAfter = Number(response.header('retry-after'))
  const reason = status >= 500 || status === 408 ? 'UNAVAILABLE' : ({ 401: 'UNAUTHENTICATED', 429: 'RATE_LIMITED' }[status] ?? 'BAD_REQUEST')
  const message = `HTTP status ${status} without an error of Ebla: check that the URL leads to an HTTP port of the cluster`
  const error = wire?.reason ? fromWire(wire) : new EblaError(reason, message, { definite: status < 500 })
  if (status === 429 && retryAfter) error.details.retryAfterMs = retryAfter * 1000
  return error
}
