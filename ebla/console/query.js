// @ts-check
// Runs SQL statements over HTTP.

import { ask } from '/console/api.js'
import { sentence } from '/console/words.js'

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

/** TypeScript does not declare it, and older browsers lack it. */
const { rawJSON } = /** @type {{ rawJSON?: (text: string) => unknown }} */ (JSON)

/** @param {string} _ @param {unknown} value @param {{ source: string }} [context] */
const keepDigits = (_, value, context) => typeof value === 'number' && context && rawJSON ? rawJSON(context.source) : value

/** @param {unknown} value */
const asText = value => value === null || typeof value === 'string' ? value : JSON.stringify(value)

/**
 * Every value of the result is text, so no number is rounded. An abort cancels the statement.
 * @param {Statement} statement @param {AbortSignal} [signal] @returns {Promise<Result>}
 */
export async function execute(statement, signal) {
  const request = { method: 'POST', body: JSON.stringify(statement), headers: { 'content-type': 'application/json' }, signal }
  const body = await (await ask('sql', request)).text()
  /** @type {unknown[][]} */
  const rows = JSON.parse(body, keepDigits).rows
  return { ...JSON.parse(body), rows: rows.map(row => row.map(asText)) }
}

/** The message for a generated statement, whose lines and parameters the user does not see. @param {Error} error */
export const withoutPosition = ({ message }) => sentence(message.replace(/^(line \d+, column \d+: )?(parameter \$\d+: )?/i, ''))

/** @param {string} type */
export const isNumeric = type => /^(smallint|integer|bigint|real|double|decimal|numeric)[^[]*$/.test(type)
