// The one error type, and checks of arguments.

import type { Row } from './rows.js'

/** A failed call. docs/reference/errors.md lists the reasons. */
export class EblaError extends Error {
  override readonly name = 'EblaError'
  readonly reason: string
  /** Whether it is certain that the call changed nothing, and never will. */
  readonly definite: boolean
  /** Further fields, such as `element` or `sqlstate`. */
  readonly details: Record<string, unknown>
  /** The row that a failed condition has found, if there was one and the token may read it. */
  declare readonly found?: Row

  constructor(reason: string, message: string, fields: { definite?: boolean; details?: Record<string, unknown>; cause?: unknown } = {}) {
    super(message, fields.cause === undefined ? {} : { cause: fields.cause })
    this.reason = reason
    this.definite = fields.definite ?? true
    this.details = fields.details ?? {}
  }
}

export interface WireError {
  reason: string
  message: string
  definite?: boolean
}

const TRANSIENT = new Set([
  'COPY_BEHIND', 'DRAINING', 'FEED_BEHIND', 'NOT_ENOUGH_REPLICAS', 'NOT_LEADER', 'NO_WORKER', 'OVERLOADED', 'RATE_LIMITED',
  'REVERTED', 'STALE_ROUTE', 'SUBSCRIBER_TOO_SLOW', 'TIMED_OUT', 'TOKEN_FENCED', 'UNAVAILABLE', 'WATCH_TOO_SLOW',
])

export const isTransient = (error: EblaError) => TRANSIENT.has(error.reason)

/** Whether another transaction was in the way. */
export const isContended = (error: EblaError) => ['CONFLICT', 'DEADLOCK', 'LOCKED'].includes(error.reason)

/** Whether a stream that ended with this error should be opened again. */
export const isResumable = (error: EblaError) => isTransient(error) || error.reason === 'UNAUTHENTICATED'

export const hasReason = (error: unknown, reason: string): error is EblaError => error instanceof EblaError && error.reason === reason

export const withDefinite = ({ reason, message, details, cause }: EblaError, definite: boolean) =>
  new EblaError(reason, message, { definite, details, cause })

export const fromWire = ({ reason, message, definite = false, ...details }: WireError) => new EblaError(reason, message, { definite, details })

/** Classifies what a try has thrown. A foreign error comes from the network, so its outcome is unknown. */
export function toEblaError(cause: unknown): EblaError {
  if (cause instanceof EblaError) return cause
  return new EblaError('UNAVAILABLE', `the connection failed (${String(cause)}): check the URLs and \`ebla status\``, { definite: false, cause })
}

export function check(condition: unknown, message: string): asserts condition {
  if (!condition) throw new EblaError('BAD_REQUEST', message)
}

/** Refuses unknown fields. */
export function checkFields(object: object, known: readonly string[]): void {
  check(typeof object === 'object' && object !== null, `options must be an object with some of: ${known.join(', ')}`)
  for (const name of Object.keys(object)) check(known.includes(name), `unknown option "${name}": use ${known.join(', ')}`)
}

/** Returns a rejection handler that turns one reason into `null`. */
export const nullIf = (reason: string) => (error: unknown) => {
  if (hasReason(error, reason)) return null
  throw error
}
