// Runs each call on some server: deadlines, retries, failover and idempotency keys.
//
// - A request whose outcome is unknown is sent again only if that cannot apply it twice.
// - After such a try, no error of the call is definite.

import { isByteArray, randomBytes, toHex } from './bytes.js'
import { Credentials, type Token } from './credentials.js'
import { check, EblaError, isContended, isTransient, toEblaError, withDefinite } from './error.js'
import * as limits from './limits.js'
import { backoffMs, type CallOptions, Scope } from './scope.js'
import { bearer, readBytes, readError, readJson, type Request, type Response, type Transport } from './transport.js'

/** One try of a call. */
export interface Attempt {
  url: string
  token?: string
  /** It is aborted if the try fails, and merely released if it succeeds. */
  scope: Scope
  silenceMs: number
  /** What may have reached the server. The try sets it before it sends a write. */
  sent: 'read' | 'idempotent' | 'once'
}

export interface RetryOptions extends CallOptions {
  /** Reopens a stream or renews a lease: it has no deadline, and outlasts an outage of the token's provider. */
  resumes?: boolean
  /** Moves a file: the default timeout ends its retries, but not a try that makes progress. */
  transfers?: boolean
  /** Is told of each failure, and returns true to retry one that is not transient. */
  recovers?: (error: EblaError, uncertain: boolean) => boolean
}

/** The reason of every scope that its owner has closed. */
export const CLOSED = new EblaError('INTERRUPTED', 'the client or stream is closed: open a new one', { definite: false })

/** Every HTTP port answers it without asking the cluster. */
const PROBE = { method: 'HEAD', path: '/v1/replica.js' }

export class Cluster {
  readonly urls: string[]
  readonly timeout: number
  readonly transport: Transport
  readonly credentials: Credentials
  readonly lifetime = new Scope()
  #current = 0
  #heardAt = -Infinity
  #clockOffsetMs = 0

  constructor(urls: string | readonly string[], transport: Transport, { token, timeout }: { token?: Token; timeout?: number }) {
    check(urls?.length, 'give at least one URL, such as http://127.0.0.1:7480')
    this.urls = (typeof urls === 'string' ? urls.split(',') : urls).map(baseUrl)
    this.timeout = timeout ?? limits.TIMEOUT_MS_DEFAULT
    this.transport = transport
    this.credentials = new Credentials(token, () => Date.now() + this.#clockOffsetMs)
  }

  /** Runs `work` until it succeeds, fails for good, or runs out of time. */
  async retry<T>(options: RetryOptions, work: (attempt: Attempt) => Promise<T>): Promise<T> {
    const timeout = options.resumes ? Infinity : (options.timeout ?? this.timeout)
    const deadline = performance.now() + timeout
    const call = new Scope(this.lifetime.signal, options.signal)
    if (!options.resumes && (!options.transfers || options.timeout)) call.expireIn(timeout)
    let silenceMs = this.urls.length > 1 ? Math.min(limits.SILENCE_MS_MIN, (options.timeout ?? timeout) / 2) : limits.SOLE_URL_SILENCE_MS
    let [uncertain, renewals] = [false, 0]
    let last: EblaError | undefined

    const mayRetry = (error: EblaError, { sent, token }: Attempt, failures: number) => {
      if (uncertain && sent === 'once') return false
      if (error.details.provider) return options.resumes
      if (error.details.certificate) return options.resumes || failures < this.urls.length
      if (error.reason === 'UNAUTHENTICATED') return this.credentials.discard(token) && renewals++ < limits.RENEWALS_MAX
      return options.recovers?.(error, uncertain) || isTransient(error)
    }

    try {
      for (let failures = 1; !call.error && performance.now() < deadline; failures++) {
        const attempt: Attempt = { url: this.urls[this.#current], scope: new Scope(call.signal), silenceMs, sent: 'read' }
        try {
          return await this.#run(attempt, work)
        } catch (thrown) {
          const error = toEblaError(thrown)
          uncertain ||= attempt.sent !== 'read' && !error.definite
          if (call.error) break
          if (!mayRetry(error, attempt, failures)) throw withDefinite(error, !uncertain)
          if (error.reason === 'TIMED_OUT') silenceMs = Math.min(2 * silenceMs, limits.SILENCE_MS_MAX)
          last = error
          // A provider may need a moment to notice that its token has expired.
          const pauseMs = error.reason === 'UNAUTHENTICATED' && renewals > 1 ? limits.RENEWAL_PAUSE_MS : Number(error.details.retryAfterMs ?? 0)
          await call.sleep(pauseMs + backoffMs(failures))
        }
      }
    } finally {
      call.release()
    }
    if (call.error?.reason === 'INTERRUPTED') throw withDefinite(call.error, !uncertain)
    const message = `no result in time: ${last?.message ?? 'check `ebla status`, or raise the timeout'}`
    throw new EblaError('TIMED_OUT', message, { definite: !uncertain, cause: last })
  }

  /** Sends a request, and throws unless the status means success. */
  async send({ url, token, scope, silenceMs }: Attempt, request: Request): Promise<Response> {
    const { body, dedicated } = request
    scope.signal.throwIfAborted()
    scope.expireIn(silenceMs + (isByteArray(body) ? body.length : (body?.size ?? 0)) / limits.UPLOAD_BYTES_PER_MS_MIN)
    const response = await this.transport.fetch(url, { ...request, headers: { ...request.headers, ...bearer(token) } }, scope.signal)
    if (url === this.urls[this.#current]) this.#heardAt = performance.now()
    const offset = Date.parse(response.header('date') ?? '') - Date.now()
    if (!Number.isNaN(offset)) this.#clockOffsetMs = Math.abs(offset) > limits.CLOCK_TOLERANCE_MS ? offset : 0
    if (response.status >= 300) throw await readError(response)
    return { ...response, body: guarded(response.body, scope, dedicated ? limits.WATCH_SILENCE_MS : silenceMs) }
  }

  /** Sends a request that may take long, and waits for its JSON as long as the server answers probes. */
  async sendSlow<T>(attempt: Attempt, request: Request): Promise<T> {
    const stop = this.monitor(attempt)
    const response = await this.send({ ...attempt, silenceMs: Infinity }, request).finally(stop)
    return readJson<T>({ ...response, body: guarded(response.body, attempt.scope, attempt.silenceMs) })
  }

  read<T>(request: Request, options: RetryOptions, decode: (response: Response) => Promise<T> = readJson): Promise<T> {
    return this.retry(options, async attempt => decode(await this.send(attempt, request)))
  }

  /** Sends a request that is idempotent without a key. */
  change(request: Request, options: RetryOptions): Promise<void> {
    return this.retry(options, async attempt => {
      attempt.sent = 'idempotent'
      await readBytes(await this.send(attempt, request))
    })
  }

  /** Sends a request that honours `Idempotency-Key`. The key changes only when the old one can never take effect. */
  write<T>(request: Request, options: RetryOptions): Promise<T> {
    let [key, offset] = ['', 0]
    const recovers = (error: EblaError, uncertain: boolean) => {
      if (error.details.outcome === 'reverted' || error.reason === 'TOKEN_FENCED') key = ''
      return !key || isContended(error) || !!options.recovers?.(error, uncertain)
    }
    let mayHaveRun = false
    return this.retry({ ...options, recovers }, async attempt => {
      if (!key) [key, offset, mayHaveRun] = [this.#uuid7(), this.#clockOffsetMs, false]
      attempt.sent = 'idempotent'
      const isFirst = !mayHaveRun
      mayHaveRun = true
      try {
        return await readJson<T>(await this.send(attempt, { ...request, headers: { ...request.headers, 'idempotency-key': key } }))
      } catch (error) {
        if (!isFirst || !(error instanceof EblaError) || attempt.scope.error) throw error
        mayHaveRun = !error.definite
        // The server refuses a key whose time is far from its own. Its response has corrected our clock.
        const wasAhead = error.reason === 'BAD_REQUEST' && offset - this.#clockOffsetMs > limits.CLOCK_TOLERANCE_MS
        if (!wasAhead && error.reason !== 'TOKEN_TOO_OLD') throw error
        key = ''
        throw withDefinite(error, true)
      }
    })
  }

  /** Checks that the server answers, so that a request that cannot be repeated is not spent on a dead one. */
  async probe(attempt: Attempt): Promise<void> {
    if (performance.now() - this.#heardAt < limits.PROBE_AFTER_MS) return
    await readBytes(await this.send(attempt, PROBE))
  }

  /** Fails a try that is silent by nature once its server stops answering probes. Returns a function that stops them. */
  monitor(attempt: Attempt): () => void {
    const scope = new Scope(attempt.scope.signal)
    const probes = async () => {
      for (;;) {
        await scope.expireIn(Infinity).sleep(attempt.silenceMs)
        await readBytes(await scope.race(this.send({ ...attempt, scope }, { ...PROBE, dedicated: true })))
      }
    }
    probes().catch(error => isTransient(toEblaError(error)) && attempt.scope.abort(toEblaError(error)))
    return () => scope.abort(CLOSED)
  }

  async #run<T>(attempt: Attempt, work: (attempt: Attempt) => Promise<T>): Promise<T> {
    const { scope, url } = attempt
    try {
      attempt.token = await scope.race(this.credentials.current())
      return await scope.expireIn(attempt.silenceMs).race(work(attempt))
    } catch (thrown) {
      const error = toEblaError(thrown)
      scope.abort(error)
      if (isTransient(error) && url === this.urls[this.#current]) {
        this.#current = (this.#current + 1) % this.urls.length
        this.#heardAt = -Infinity
      }
      throw error
    } finally {
      scope.release()
    }
  }

  /** RFC 9562, section 5.7. */
  #uuid7(): string {
    const random = randomBytes(10)
    random[0] = 0x70 | (random[0] & 0x0f)
    random[2] = 0x80 | (random[2] & 0x3f)
    const time = (Date.now() + this.#clockOffsetMs).toString(16).padStart(12, '0')
    return (time + toHex(random)).replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
  }
}

/** Aborts `scope` if a chunk takes too long. The time that the reader spends between chunks does not count. */
async function* guarded(body: AsyncIterable<Uint8Array>, scope: Scope, silenceMs: number) {
  scope.expireIn(silenceMs)
  for await (const chunk of body) {
    scope.expireIn(Infinity)
    yield chunk
    scope.expireIn(silenceMs)
  }
}

function baseUrl(text: string): string {
  const message = 'a URL must name an HTTP port of the cluster, without a user or query, such as http://127.0.0.1:7480'
  check(/^\s*https?:\/\/[^@?#]+$/i.test(text), message)
  try {
    return new URL(text).href.replace(/(\/v1)?\/*$/, '')
  } catch (cause) {
    throw new EblaError('BAD_REQUEST', message, { cause })
  }
}
