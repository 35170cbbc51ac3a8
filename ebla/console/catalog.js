// @ts-check
// The definition of a table: its schema, and what pg_catalog adds to it.

import { execute } from '/console/query.js'

/**
 * @typedef {{ name: string, type: string, not_null: boolean }} Field
 * @typedef {{ table: string, version: number, state: string, key: string | null, message: string | null, open: boolean, isView?: boolean, columns: Field[] }} Schema
 * @typedef {Field & { default?: string | null, isGenerated?: boolean, labels?: string[], isKey?: boolean, parent?: { table: string, column: string } }} Column
 * @typedef {Omit<Schema, 'columns'> & { columns: Column[], constraints: import('/console/query.js').Value[][] }} Definition
 */

const OF_TABLE = "t.relname = $1::text AND t.relnamespace = 'public'::regnamespace"

const COLUMNS = `SELECT attname, pg_get_expr(adbin, adrelid), attidentity, attnum, attgenerated, format_type(atttypid, atttypmod),
    (SELECT array_agg(enumlabel::text ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = atttypid)
  FROM pg_class t JOIN pg_attribute ON attrelid = t.oid LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
  WHERE ${OF_TABLE} ORDER BY attnum`

const CONSTRAINTS = `SELECT conname, pg_get_constraintdef(c.oid), contype, conkey, parent.relname, attname
  FROM pg_class t JOIN pg_constraint c ON conrelid = t.oid LEFT JOIN pg_class parent ON parent.oid = confrelid
    LEFT JOIN pg_attribute ON attrelid = confrelid AND attnum = confkey[1]
  WHERE ${OF_TABLE} ORDER BY contype <> 'p', conname`

const INDEXES = 'SELECT indexname, indexdef FROM pg_indexes WHERE tablename = $1::text ORDER BY 1'

const KINDS = `SELECT relname::text, relkind::text FROM pg_class WHERE relnamespace = 'public'::regnamespace AND relkind IN ('v', 'm', 'S')
  UNION ALL SELECT typname::text, 'e' FROM pg_type WHERE typtype = 'e' ORDER BY 1`

/** The chooser waits no longer for a busy worker. */
const KINDS_TIMEOUT_MS = 10_000

/** The names of views, and of the tables that store a sequence or a type. Both are empty without a worker. */
export async function listNonTables() {
  const rows = await execute({ sql: KINDS }, AbortSignal.timeout(KINDS_TIMEOUT_MS)).then(result => result.rows, () => [])
  /** @param {unknown[]} kinds */
  const named = (...kinds) => rows.filter(([, kind]) => kinds.includes(kind)).map(([name]) => name)
  return { views: named('v', 'm'), hidden: named('S', 'e') }
}

/** @param {string} sql @param {string} table */
const lookUp = async (sql, table) => (await execute({ sql, params: [table] })).rows

/** The name and definition of each index. @param {string} table */
export const indexesOf = table => lookUp(INDEXES, table)

/** @param {string} table @returns {Promise<Definition>} */
export async function describeView(table) {
  const columns = (await lookUp(COLUMNS, table)).map(([name, , , , , type]) => ({ name: String(name), type: String(type), not_null: false }))
  if (!columns.length) throw new Error('This view no longer exists. Reload the page.')
  return { table, isView: true, columns, constraints: [], version: 0, state: 'valid', key: null, message: null, open: false }
}

/** Needs a worker. Each constraint starts with its name and definition. @param {Schema} schema @returns {Promise<Definition>} */
export async function describe(schema) {
  const [attributes, constraints] = await Promise.all([lookUp(COLUMNS, schema.table), lookUp(CONSTRAINTS, schema.table)])
  const keys = constraints.map(([, , kind, numbers, table, column]) => ({ kind, numbers: JSON.parse(numbers ?? '[]'), table, column }))
  const columns = schema.columns.map(field => {
    const [, expression, identity, number, generated, type, labels] = attributes.find(([name]) => name === field.name) ?? []
    const own = keys.filter(({ numbers }) => numbers.includes(Number(number)))
    const { table, column } = own.find(({ kind, numbers }) => kind === 'f' && numbers.length === 1) ?? {}
    return {
      ...field,
      type: type && field.type.startsWith('enum ') ? `enum ${type}` : field.type,
      labels: labels ? JSON.parse(labels) : undefined,
      default: identity ? 'identity' : expression,
      isGenerated: identity === 'a' || Boolean(generated),
      isKey: own.some(({ kind }) => kind === 'p'),
      parent: table && column ? { table, column } : undefined,
    }
  })
  return { ...schema, columns, constraints }
}
