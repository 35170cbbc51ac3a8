// @ts-check
// The statements of the grid. Names are quoted and values are parameters, so neither can become SQL.
// A row is addressed by its stored key, which works with any primary key and without one.

import { bytesOf } from '/console/bytes.js'

/** @import { Column, Definition } from '/console/catalog.js' */
/** @import { Statement, Value } from '/console/query.js' */

/**
 * @typedef {{ key: string, version: string, values: Value[] }} Row
 * @typedef {[column: string, operator: string, value: string]} Filter
 * @typedef {{ prefix: string, filters: Filter[], sort: string, isDescending: boolean }} Criteria
 * @typedef {{ column: Column, before?: Value, after: Value }} Change
 * @typedef {(value: Value) => string} Bind Adds a parameter, and returns its placeholder.
 */

const KEY = '_key_bytes'

/** SQL gives these names to the metadata of a row. */
export const RESERVED = [KEY, '_key', '_value', '_ts', '_expires']

/** The grid shows this many characters of a value. The editor reads all of it. */
export const PREVIEW_CHARACTERS = 200

/** A count stops above this, so that opening a large table does not scan it. */
export const COUNTED_ROWS_MAX = 10_000

/** @param {string} name */
const quoted = name => `"${name.replaceAll('"', '""')}"`

/** Lists of lists and of structs are JSON: an array literal cannot express them all. @param {Column} column */
const textOf = ({ name, type }) => /(\]|^struct.*)\[\]$/s.test(type) ? `to_json(t.${quoted(name)})::text` : `t.${quoted(name)}::text`

/** @typedef {(column: Column, parameter: () => string) => string} Condition */

/** A parameter cannot be compared with a struct. @param {string} operator @returns {Condition} */
const comparison = operator => (column, parameter) => `${column.type.startsWith('struct') ? textOf(column) : quoted(column.name)} ${operator} ${parameter()}`

/** @type {Record<string, Condition>} */
export const OPERATORS = {
  '=': comparison('='),
  '≠': comparison('IS DISTINCT FROM'),
  '<': comparison('<'),
  '≤': comparison('<='),
  '>': comparison('>'),
  '≥': comparison('>='),
  contains: (column, parameter) => `strpos(lower(${textOf(column)}), lower(${parameter()}::text)) > 0`,
  like: (column, parameter) => `${textOf(column)} LIKE ${parameter()}`,
  'is NULL': ({ name }) => `${quoted(name)} IS NULL`,
  'is not NULL': ({ name }) => `NOT (${quoted(name)} IS NULL)`,
}

/** @param {(bind: Bind) => string} write @returns {Statement} */
function statement(write) {
  /** @type {Value[]} */
  const params = []
  return { sql: write(value => `$${params.push(value)}`), params }
}

/** @param {Iterable<number>} bytes */
const bytea = bytes => `\\x${Array.from(bytes, byte => byte.toString(16).padStart(2, '0')).join('')}`

/** @param {Definition} definition @param {Criteria} criteria @param {Bind} bind */
function matching({ table, columns }, { prefix, filters }, bind) {
  const conditions = columns.flatMap(column =>
    filters.filter(([name]) => name === column.name).map(([, operator, value]) => `(${OPERATORS[operator](column, () => bind(value))})`))
  const start = bytesOf(prefix)
  const last = start.findLastIndex(byte => byte < 0xff)
  if (start.length) conditions.push(`${KEY} >= ${bind(bytea(start))}`)
  if (last >= 0) conditions.push(`${KEY} < ${bind(bytea([...start.subarray(0, last), start[last] + 1]))}`)
  return `${quoted(table)} t WHERE ${conditions.join(' AND ') || 'true'}`
}

/** A row of a view cannot be read again, so its values come whole. @param {Definition} definition */
const previews = ({ isView, columns }) =>
  (isView ? ["'', ''", ...columns.map(textOf)] : [`${KEY}::text, _ts::text`, ...columns.map(column => `left(${textOf(column)}, ${PREVIEW_CHARACTERS + 1})`)]).join(', ')

/** Decodes a row of `selectPage` or `selectRow`. @param {Value[]} row @returns {Row} */
export const rowOf = ([key, version, ...values]) => ({ key: String(key), version: String(version), values })

/** The rows after one, in the order of a column or of the keys. NULL is the greatest value. @param {Row} row @param {Criteria} criteria @param {Bind} bind */
function following({ key, values }, { sort, isDescending }, bind) {
  const [column, value, beyond] = [`t.${quoted(sort)}`, values.at(-1) ?? null, isDescending ? '<' : '>']
  const byKey = `${KEY} ${beyond} ${bind(key)}`
  if (!sort) return byKey
  if (value === null) return isDescending ? `(${column} IS NOT NULL OR ${byKey})` : `${column} IS NULL AND ${byKey}`
  return `(${column} ${beyond} ${bind(value)} OR ${column} = ${bind(value)} AND ${byKey}${isDescending ? '' : ` OR ${column} IS NULL`})`
}

/**
 * A page begins `after` the last row of the one before, so a write in between hides no row. For that, each row ends with
 * the whole value by which it is sorted. Views, and values that no parameter can be compared with, need the `offset`.
 * The key breaks ties. A view has no key, and is ordered by all its columns.
 * @param {Definition} definition @param {Criteria} criteria @param {{ after?: Row, offset: number, limit: number }} page
 */
export function selectPage(definition, criteria, { after, offset, limit }) {
  const ties = definition.isView ? definition.columns.map(({ name }) => name) : [KEY]
  const order = [...new Set([criteria.sort, ...ties])].filter(Boolean).map(name => `t.${quoted(name)} ${criteria.isDescending ? 'DESC' : 'ASC'}`)
  const sorted = definition.columns.find(({ name }) => name === criteria.sort)
  const start = definition.isView || /^(struct|json)|\]$/.test(sorted?.type ?? '') ? undefined : after
  return statement(bind => `SELECT ${previews(definition)}${sorted ? `, ${textOf(sorted)}` : ''} FROM ${matching(definition, criteria, bind)}
    ${start ? `AND ${following(start, criteria, bind)}` : ''} ORDER BY ${order.join(', ')} LIMIT ${limit} OFFSET ${start ? 0 : offset}`)
}

/** @param {Definition} definition @param {Criteria} criteria */
export const countRows = (definition, criteria) =>
  statement(bind => `SELECT count(*) FROM (SELECT 1 FROM ${matching(definition, criteria, bind)} LIMIT ${COUNTED_ROWS_MAX + 1}) found`)

/** @param {Definition} definition @param {string} key */
export const selectRow = (definition, key) =>
  statement(bind => `SELECT ${previews(definition)} FROM ${quoted(definition.table)} t WHERE ${KEY} = ${bind(key)}`)

/** @param {Definition} definition @param {string} key @param {Column[]} columns */
export const selectValues = ({ table }, key, columns) =>
  statement(bind => `SELECT ${columns.map(textOf).join(', ')} FROM ${quoted(table)} t WHERE ${KEY} = ${bind(key)}`)

/** Returns the new key, or no row if a column no longer has its value `before`. @param {Definition} definition @param {string} key @param {Change[]} changes */
export const updateRow = ({ table }, key, changes) => statement(bind => {
  const assignments = changes.map(({ column, after }) => `${quoted(column.name)} = ${bind(after)}`)
  const guards = changes.map(({ column, before }) => `(${textOf(column)} IS NOT DISTINCT FROM ${bind(before ?? null)})`)
  return `UPDATE ${quoted(table)} t SET ${assignments.join(', ')} WHERE ${KEY} = ${bind(key)} AND ${guards.join(' AND ')} RETURNING ${KEY}::text`
})

/** Returns the key. @param {Definition} definition @param {Change[]} changes */
export const insertRow = ({ table }, changes) => statement(bind => {
  const values = `(${changes.map(({ column }) => quoted(column.name)).join(', ')}) VALUES (${changes.map(({ after }) => bind(after)).join(', ')})`
  return `INSERT INTO ${quoted(table)} ${changes.length ? values : 'DEFAULT VALUES'} RETURNING ${KEY}::text`
})

/** Keeps the rows that have changed since they were read. @param {Definition} definition @param {Row[]} rows */
export const deleteRows = (definition, rows) => statement(bind =>
  `DELETE FROM ${quoted(definition.table)} WHERE ${KEY} IN (${rows.map(({ key }) => bind(key)).join(', ')})
    AND (${KEY}::text || '@' || _ts::text) IN (${rows.map(({ key, version }) => bind(`${key}@${version}`)).join(', ')})`)
