// The steps of console_test.mjs for the grid, the structure of a table and the SQL page.

import { deepStrictEqual, match } from 'node:assert'
import { doubleClick, look, press, until } from './harness.mjs'

/** For each type: a value to enter, in the form that SQL gives back. */
const VALUES = {
  bigint: '-9223372036854775807',
  numeric: '12345678901234567890.1234567890123456789000',
  text: ' <b>\'"\\x41 $1\nNULL ',
  jsonb: '{"n": 9007199254740993.10}',
  json: 'null',
  'text[]': '{"a,b",NULL,"NULL",""}',
  bytea: '\\x00ff',
  timestamptz: '2026-03-01 07:07:15.123456+00',
  float8: 'NaN',
}

/** It runs until it is cancelled. */
const ENDLESS = 'SELECT sum(n % 7) FROM generate_series(1, 1000000000000) n'

/** Takes the helpers of console_test.mjs. Later steps use the tables of earlier ones. */
export function dataSteps({ address, alter, call, refuse }) {
  const sql = async text => JSON.parse(await call('POST', 'sql', { sql: text })).rows
  const open = (page, fields) => page.goto(`${address()}/#/data?${fields}`)
  const cell = (page, row, column) => page.locator('[role=grid] tbody tr').nth(row).locator('td').nth(column + 2)
  const shows = (page, row, column, text) => until(`cell ${row}, ${column} is ${text}`, async () => await cell(page, row, column).textContent() === text)
  const entry = (page, name) => page.getByRole('dialog').getByLabel(name, { exact: true })
  const fails = (page, text) => page.getByRole('alert').getByText(text).waitFor()
  const finish = async (page, verb) => {
    await press(page.getByRole('dialog'), verb)
    await page.locator('dialog').waitFor({ state: 'detached' })
  }
  const filter = async (page, column, operator, value) => {
    await page.getByLabel('Column').selectOption(column)
    await page.getByLabel('Operator').selectOption(operator)
    if (value) await page.getByLabel('Value').fill(value)
    await press(page, 'Add filter')
  }

  return {
    async 'the grid pages, sorts and filters, and its address keeps that'(page) {
      await sql('CREATE TABLE teams (id serial PRIMARY KEY, name text NOT NULL UNIQUE)')
      await sql("INSERT INTO teams (name) VALUES ('Mari')")
      await sql('CREATE TABLE scores (region text, id int, team int REFERENCES teams, points int DEFAULT 0 CHECK (points >= 0), "a ""b"".%?" varchar(5), PRIMARY KEY (region, id))')
      await sql("INSERT INTO scores SELECT CASE WHEN n <= 110 THEN 'eu' ELSE 'us' END, n, 1, n, CASE n WHEN 7 THEN '5%''X' WHEN 8 THEN '5''x' END FROM generate_series(1, 120) n")
      await open(page, 'table=scores&sort=gone&column=gone&operator=%3D&value=1')
      await press(page, 'Next page')
      await page.getByText('101–120 of 120 rows').waitFor()
      await press(page, 'points integer')
      await shows(page, 1, 3, '2')
      await press(page, 'points integer')
      await filter(page, 'points', '<', 'many')
      await fails(page, 'invalid input syntax')
      await press(page, 'Remove filter points < many')
      await filter(page, 'points', '<', '11')
      await shows(page, 0, 3, '10')
      await look(page, 'grid')
      await filter(page, 'a "b".%?', 'is not NULL')
      await page.reload()
      await shows(page, 0, 3, '8')
      await filter(page, 'a "b".%?', 'contains', "%'x")
      await shows(page, 0, 3, '7')
      await page.getByRole('link', { name: 'Open in teams' }).click()
      await shows(page, 0, 1, 'Mari')
      await open(page, 'table=scores&prefix=us/')
      await page.getByText('1–10 of 10 rows').waitFor()
    },
    async 'a cell is edited with the keyboard, and no concurrent write is lost'(page) {
      await open(page, 'table=scores&prefix=us/')
      await cell(page, 1, 1).click()
      for (const key of ['ArrowUp', 'End', 'ArrowLeft', 'Enter']) await page.keyboard.press(key)
      await entry(page, 'points').fill('-1')
      await page.keyboard.press('Enter')
      await fails(page, 'scores_points_check')
      await sql('UPDATE scores SET points = 500 WHERE id = 111')
      await entry(page, 'points').fill('7')
      await page.keyboard.press('Enter')
      await fails(page, 'points is now: 500')
      await look(page, 'conflict')
      deepStrictEqual(await sql('UPDATE scores SET team = NULL WHERE id = 111 RETURNING points'), [[500]])
      await page.keyboard.press('Enter')
      await press(page, 'Replace it')
      await shows(page, 0, 3, '7')
      for (const key of ['ArrowLeft', 'ArrowLeft', 'Enter']) await page.keyboard.press(key)
      await entry(page, 'id').fill('999')
      await finish(page, 'Save')
      await shows(page, 0, 1, '999')
      await doubleClick(cell(page, 0, 4))
      await entry(page, 'a "b".%?').fill('too long')
      await press(page, 'Save')
      await fails(page, 'too long')
      await entry(page, 'a "b".%?').fill('')
      await finish(page, 'Save')
      deepStrictEqual(await sql('SELECT * FROM scores WHERE id IN (111, 999)'), [['us', 999, null, 7, '']])
    },
    async 'values of all kinds stay exact in a table without a primary key'(page) {
      const types = Object.keys(VALUES)
      await sql(`CREATE TABLE kinds (n int DEFAULT 4, ${types.map(type => `"${type}" ${type}`)})`)
      const stored = () => sql(`SELECT n, ${types.map(type => `"${type}"::text`)} FROM kinds`)
      await open(page, 'table=kinds')
      await press(page, 'New row')
      await entry(page, 'Text for timestamptz').check()
      for (const [name, value] of [['n', '1'], ['n', ''], ['_key', 'first'], ...Object.entries(VALUES)]) await entry(page, name).fill(value)
      await look(page, 'new-row')
      await finish(page, 'Insert')
      await shows(page, 0, 1, VALUES.bigint)
      deepStrictEqual(await stored(), [[4, ...Object.values(VALUES)]])
      await sql("UPDATE kinds SET text = repeat('long', 100) || chr(13) || chr(10)")
      await press(page, 'first')
      for (const type of types) await entry(page, `NULL for ${type}`).check()
      await entry(page, 'text').fill(`${await entry(page, 'text').inputValue()}end`)
      await finish(page, 'Save')
      deepStrictEqual(await stored(), [[4, ...types.map(type => type === 'text' ? `${'long'.repeat(100)}\r\nend` : null)]])
    },
    async 'enums, booleans and dates have their own inputs, and generated columns have none'(page) {
      await sql("CREATE TYPE mood AS ENUM ('sad', '', 'it''s  ok')")
      await sql('CREATE TABLE diary (id serial PRIMARY KEY, mood mood, done boolean, day date, at timestamptz(6), twice int GENERATED ALWAYS AS (id * 2) STORED)')
      const stored = () => sql('SELECT mood, done, day, at::text, twice FROM diary')
      await open(page, 'table=diary')
      await press(page, 'New row')
      await entry(page, 'mood').selectOption({ label: "''" })
      await entry(page, 'done').selectOption('false')
      await entry(page, 'at').fill('2026-03-01T07:08')
      await entry(page, 'day').press('3')
      await press(page, 'Insert')
      await fails(page, 'not a complete date')
      await entry(page, 'day').fill('2026-03-01')
      deepStrictEqual([await entry(page, 'at').getAttribute('type'), await entry(page, 'twice').isDisabled()], ['datetime-local', true])
      await look(page, 'typed-inputs')
      await finish(page, 'Insert')
      deepStrictEqual(await stored(), [['', false, '2026-03-01', '2026-03-01 07:08:00+00', 2]])
      await doubleClick(cell(page, 0, 5))
      await page.getByText('cannot be edited').waitFor()
      await finish(page, 'Done')
      await sql("UPDATE diary SET day = 'infinity', at = at + '0.123456 s'")
      await press(page, 'Edit row 1')
      await entry(page, 'mood').selectOption("it's  ok")
      await entry(page, 'Text for at').uncheck()
      await finish(page, 'Save')
      deepStrictEqual(await stored(), [["it's  ok", false, 'infinity', '2026-03-01 07:08:00.123456+00', 2]])
    },
    async 'the chooser lists views, and no sequences or types'(page) {
      await sql(`CREATE VIEW ranking AS SELECT id, '{}'::json AS doc, ARRAY[points] AS list FROM scores`)
      await sql('CREATE MATERIALIZED VIEW regions AS SELECT region, count(*) FROM scores GROUP BY 1')
      await open(page, 'table=ranking')
      await press(page, 'Next page')
      await page.getByText('101–120 of 120 rows').waitFor()
      await filter(page, 'id', '<', '4')
      await page.getByText('1–3 of 3 rows').waitFor()
      await look(page, 'view')
      const names = await page.locator('#table option').allTextContents()
      deepStrictEqual(names.filter(name => /^(diary|mood|ranking|regions)/.test(name)), ['diary', 'ranking', 'regions'])
      deepStrictEqual(await page.getByRole('button', { name: /^(New|Edit) row/ }).count(), 0)
      await page.locator('#table').selectOption('regions')
      await page.getByRole('row', { name: 'eu 110' }).waitFor()
    },
    async 'a delete keeps the rows that have changed'(page) {
      await open(page, 'table=scores')
      await page.getByLabel('Select all rows').check()
      await sql('UPDATE scores SET points = 0 WHERE id = 50')
      await press(page, 'Delete 100 rows')
      await finish(page, 'Delete')
      await page.getByText('1–21 of 21 rows').waitFor()
      await shows(page, 0, 1, '50')
    },
    async 'a table shows its structure, and its stored rows without a worker'(page) {
      await sql('CREATE INDEX by_points ON scores (points)')
      await open(page, 'table=scores')
      await page.getByRole('link', { name: 'Structure' }).click()
      for (const name of ['points integer yes 0', 'PRIMARY KEY (region, id)', 'REFERENCES teams(id)', 'points >= 0', 'CREATE INDEX by_points']) {
        await page.getByRole('row', { name }).waitFor()
      }
      await look(page, 'structure')
      await refuse(page, 'sql', 503, 'NO_WORKER')
      await page.getByRole('link', { name: 'Grid' }).click()
      await page.getByRole('button', { name: 'eu/0000000050' }).waitFor()
    },
    async 'the SQL page keeps its text and history, and cancels its statement'(page) {
      const text = page.getByLabel('Statement')
      await page.goto(`${address()}/#/sql`)
      await text.fill(ENDLESS)
      await press(page, 'Run')
      await press(page, 'Cancel')
      await page.getByText('Cancelled.').waitFor()
      await text.fill('a draft\nSELECT 6 * 7')
      await text.press('Shift+Home')
      await text.press('Control+Enter')
      await page.getByRole('cell', { name: '42', exact: true }).waitFor()
      await page.reload()
      await press(page, ENDLESS)
      deepStrictEqual(await text.inputValue(), ENDLESS)
      deepStrictEqual(await page.locator('.history code').allTextContents(), ['a draft\nSELECT 6 * 7', 'SELECT 6 * 7', ENDLESS])
      await page.getByText('No running statements.').waitFor()
      await press(page, 'Clear history')
      deepStrictEqual(await page.locator('.history code').count(), 0)
    },
    async 'the statement of another client is listed and cancelled'(page) {
      await page.goto(`${address()}/#/sql`)
      const outcome = sql(ENDLESS).then(() => 'finished', error => error.message)
      await press(page.getByRole('row', { name: ENDLESS }), /^Cancel/)
      match(await outcome, /cancelled/)
      await page.getByText('No running statements.').waitFor()
    },
    async 'a blocker is found and ended, and its statement is counted'(page) {
      await sql('CREATE TABLE seats (id int PRIMARY KEY, n int)')
      await sql('INSERT INTO seats VALUES (1, 0)')
      const hold = `WITH held AS (SELECT id FROM seats FOR UPDATE) SELECT count(*) FROM held, generate_series(1, 1e12::int8)`
      const held = sql(hold).then(() => 'finished', error => error.message)
      await until('the row is locked', async () => (await sql('SELECT 1 FROM pg_locks')).length)
      const waited = sql('UPDATE seats SET n = 5 WHERE id = 1')
      await page.goto(`${address()}/#/operations/statements`)
      await page.getByRole('row', { name: /SET n = 5 .* blocked by \d+/ }).waitFor()
      await look(page, 'operations-statements')
      await press(page.getByRole('row', { name: 'blocks 1' }), /^End/)
      await finish(page, 'End session')
      match(await held, /cancelled/)
      await waited
      await page.getByLabel('Order by').selectOption('mean time')
      await page.getByRole('row', { name: 'UPDATE seats SET n = $1 WHERE id = $2' }).waitFor()
    },
    async 'the keys of a Redis table are listed with their values'(page) {
      await call('POST', 'tables', { name: 'sessions', shape: 'redis' })
      const keys = { hash: ['hset', 'name', '<b>Ann'], stream: ['xadd', '1-1', 'job', 'mail'], text: ['setex', '900', 'dark'] }
      for (const [key, [command, ...rest]] of Object.entries(keys)) await call('POST', 'tables/sessions/redis', { command: [command, key, ...rest] })
      await open(page, 'table=sessions')
      for (const [key, row] of [['text', 'dark'], ['stream', '1-1 job mail'], ['hash', 'name <b>Ann']]) {
        await press(page, key)
        await page.getByRole('row', { name: row }).waitFor()
      }
      await look(page, 'redis')
      await page.getByLabel('Pattern').fill('none*')
      await press(page, 'Show')
      await page.getByText('No keys found.').waitFor()
    },
    async 'the overview leaves out system tables'(page) {
      await alter(page, 'heat/history*', history => {
        const rates = reads => ({ reads_per_s: history.times.map(() => reads), writes_per_s: history.times.map(() => 0) })
        const range = (table, reads) => ({ ...history.ranges[0], table, ...rates(reads) })
        return { ...history, ...rates(920), ranges: [range('ebla.feeds', 900), range('scores', 20)] }
      })
      await page.goto(address())
      await page.getByText(/^20 requests\/s\. 100% go to scores/).waitFor()
      deepStrictEqual(await page.getByText('ebla.feeds').count(), 0)
    },
  }
}
