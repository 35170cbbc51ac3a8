// @ts-check
// The definition of a table: its schema, and what pg_catalog adds to it.

import { execute } from '/console/query.js'

/**
 * @typedef {{ name: string, type: string, not_null: boolean }} Field
 * @typedef {{ table: string, version: number, state: string, key: string | null, message: string | null, open: boolean, columns: Field[] }} Schema
 * @typedef {Field & { default?: string | null, isGenerated?: boolean, isKey?: boolean, parent?: { table: string, column: string } }} Column
 * @typedef {Omit<Schema, 'columns'> & { columns: Column[], constraints: import('/console/query.js').Value[][] }} Definition
 */

const OF_TABLE = "t.relname = $1::text AND t.relnamespace = 'public'::regnamespace"

const DEFAULTS = `SELECT attname, pg_get_expr(adbin, adrelid), attidentity, attnum
  FROM pg_class t JOIN pg_attribute ON attrelid = t.oid LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
  WHERE ${OF_TABLE}`

const CONSTRAINTS = `SELECT conname, pg_get_constraintdef(c.oid), contype, conkey, parent.relname, attname
  FROM pg_class t JOIN pg_constraint c ON conrelid = t.oid LEFT JOIN pg_class parent ON parent.oid = confrelid
    LEFT JOIN pg_attribute ON attrelid = confrelid AND attnum = confkey[1]
  WHERE ${OF_TABLE} ORDER BY contype <> 'p', conname`

const INDEXES = 'SELECT indexname, indexdef FROM pg_indexes WHERE tablename = $1::text ORDER BY 1'

/** @param {string} sql @param {string} table */
const lookUp = async (sql, table) => (await execute({ sql, params: [table] })).rows

/** The name and definition of each index. @param {string} table */
export const indexesOf = table => lookUp(INDEXES, table)

/** Needs a worker. Each constraint starts with its name and definition. @param {Schema} schema @returns {Promise<Definition>} */
export async function describe(schema) {
  const [defaults, constraints] = await Promise.all([lookUp(DEFAULTS, schema.table), lookUp(CONSTRAINTS, schema.table)])
  const keys = constraints.map(([, , kind, numbers, table, column]) => ({ kind, numbers: JSON.parse(numbers ?? '[]'), table, column }))
  const columns = schema.columns.map(field => {
    const [, expression, identity, number] = defaults.find(([name]) => name === field.name) ?? []
    const own = keys.filter(({ numbers }) => numbers.includes(Number(number)))
    const { table, column } = own.find(({ kind, numbers }) => kind === 'f' && numbers.length === 1) ?? {}
    return {
      ...field,
      default: identity ? 'identity' : expression,
      isGenerated: identity === 'a',
      isKey: own.some(({ kind }) => kind === 'p'),
      parent: table && column ? { table, column } : undefined,
    }
  })
  return { ...schema, columns, constraints }
}
