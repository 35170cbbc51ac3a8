// @ts-check
// Runs SQL statements over HTTP.

import { json, lookUp } from '/console/api.js'
import { sentence } from '/console/words.js'
import { randomId } from '/console/write.js'

/**
 * @typedef {string | null} Value A value in PostgreSQL's text format, or NULL.
 * @typedef {{ sql: string, params?: Value[], page?: string | null, page_size?: number, timeout?: string }} Statement
 */

/**
 * @typedef {object} Result
 * @property {{ name: string, type: string }[]} columns
 * @property {Value[][]} rows
 * @property {string | null} next
 * @property {string} command
 * @property {number | null} changed
 * @property {string[]} notes
 * @property {{ rows_read: number, rows_sent: number, misfits: number }} stats
 */

/**
 * Runs a statement that only reads. Every value of the result is text, so no number is rounded. An abort cancels it.
 * @param {Statement} statement @param {AbortSignal} [signal] @returns {Promise<Result>}
 */
export const execute = async (statement, signal) => (await lookUp('sql', { ...json({ ...statement, strings: true }), signal })).json()

/**
 * The same for a statement that may write.
 * @param {import('/console/write.js').Send} send @param {Statement} statement @param {AbortSignal} [signal] @returns {Promise<Result>}
 */
export const executeWrite = (send, statement, signal) => send('sql', { ...json({ ...statement, strings: true, request_id: randomId() }), signal })

/** TypeScript does not declare it, and older browsers lack it. */
const { rawJSON } = /** @type {{ rawJSON?: (text: string) => unknown }} */ (JSON)

/** @param {string} _ @param {unknown} value @param {{ source: string }} [context] */
const keepDigits = (_, value, context) => typeof value === 'number' && context && rawJSON ? rawJSON(context.source) : value

/** @param {unknown} element @param {string} type @returns {string} */
function arrayText(element, type) {
  if (element === null) return 'NULL'
  if (Array.isArray(element) && type.endsWith('[]')) return `{${element.map(each => arrayText(each, type.slice(0, -2)))}}`
  if (Array.isArray(element) && !/^(json|struct)/.test(type)) return arrayText(element, `${type}[]`)
  const text = postgresText(typeof element === 'string' && type !== 'json' ? element : JSON.stringify(element), type)
  return /^(null)?$|[\s{},"\\]/i.test(text) ? `"${text.replace(/["\\]/g, '\\$&')}"` : text
}

/** A value of a result as PostgreSQL prints it. Results have arrays as JSON, times as RFC 3339, and bytes as base64. @param {string} text @param {string} type @returns {string} */
export function postgresText(text, type) {
  if (type.endsWith('[]') && text.startsWith('[') && !type.startsWith('struct')) return arrayText(JSON.parse(text, keepDigits), type)
  if (type === 'bytea') return `\\x${Array.from(atob(text), byte => byte.charCodeAt(0).toString(16).padStart(2, '0')).join('')}`
  if (type === 'double' && /e|\d{16}|^-?0\.0000/.test(text)) {
    const size = Math.abs(Number(text))
    if (size >= 1e15 || size < 1e-4) return Number(text).toExponential().replace(/e([+-])(\d)$/, (_, sign, digit) => `e${sign}0${digit}`)
  }
  if (!type.startsWith('timestamp')) return text
  return text.replace(/(\d)T(\d)/, '$1 $2').replace(/\.(\d*?)0*Z/, (_, digits) => `${digits && '.'}${digits}Z`).replace('Z', type.startsWith('timestamptz') ? '+00' : '')
}

/** The message for a generated statement, whose lines and parameters the user does not see. @param {Error} error */
export const withoutPosition = ({ message }) => sentence(message.replace(/^(line \d+, column \d+: )?(parameter \$\d+: )?/i, ''))

/** @param {string} type */
export const isNumeric = type => /^(smallint|integer|bigint|real|double|decimal|numeric)[^[]*$/.test(type)
