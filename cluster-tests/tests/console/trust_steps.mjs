// The steps of console_test.mjs that hold the console to its promises: a save changes only what was changed, `Check`
// agrees with the action, and what is shown is current and exact.

import { deepStrictEqual, match, doesNotMatch } from 'node:assert'
import { mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { apiOf, doubleClick, enter, insist, look, place, press, startCluster, until } from './harness.mjs'

/** Runs in a page, and records its dry runs there. Playwright cannot read the body of a request in Firefox. */
function recordDryRuns() {
  const { fetch } = globalThis
  globalThis.dryRuns = []
  globalThis.fetch = async (path, options) => {
    const response = await fetch(path, options)
    const { method, body: sent } = options ?? {}
    if (/dry_run/.test(path + sent)) globalThis.dryRuns.push({ path, method, sent, status: response.status, message: (await response.clone().json()).message })
    return response
  }
}

/** Takes the helpers of console_test.mjs. */
export function trustSteps({ address, act, alter, refuse }) {
  const { call, get, post, sql } = apiOf(address)
  const go = (page, path) => page.goto(`${address()}/#/${path}`)
  const says = (page, text) => page.getByText(text).first().waitFor()
  const idle = () => until('no job runs', async () => (await get('jobs?running=true')).length === 0)
  const folder = name => (mkdirSync(join(place, name)), `file://${join(place, name)}`)
  const rowOf = async (table, key) => JSON.parse((await call('GET', `tables/${table}/rows?prefix=${key}`)).split('\n')[0])
  const edit = async (page, table, key, value) => {
    await go(page, `data?table=${table}&prefix=${key}`)
    for (const name of [key, 'Edit']) await press(page, name)
    await page.getByLabel('New value').fill(value)
    await press(page, 'Save')
  }

  /** Checks in a dialog, and then sends the same request without `dry_run`. Both must agree. Gives what the dialog has said. */
  async function compare(page, opener, fields) {
    await press(page, opener)
    const dialog = page.getByRole('dialog')
    for (const [label, value] of Object.entries(fields)) {
      const input = dialog.getByLabel(label, { exact: true })
      await (value === true ? input.check() : await input.evaluate(it => it.tagName) === 'SELECT' ? input.selectOption(value) : enter(input, value))
    }
    await press(dialog, 'Check')
    const told = dialog.locator('.told:not(:empty), [role=alert]')
    const [text, isUnlocked] = [await told.textContent(), await dialog.locator('button.strong').isEnabled()]
    const { path, method, sent, status, message } = await page.evaluate(() => globalThis.dryRuns.pop())
    const body = sent && JSON.stringify({ ...JSON.parse(sent), dry_run: undefined })
    const real = await fetch(address() + path.replace(/[?&]dry_run=true/, ''), { method, body })
    deepStrictEqual([status, message, isUnlocked], [real.status, (await real.json()).message, real.ok], `${opener} ${JSON.stringify(fields)}`)
    doesNotMatch(text.replace(/`[^`]*`/g, ''), /--[a-z]/)
    await press(dialog, 'Close')
    return text
  }

  return {
    async 'Check agrees with the action'(page) {
      await page.addInitScript(recordDryRuns)
      await go(page, 'operations/tables')
      for (const [fields, expected] of [
        [{ Name: 'My Orders' }, /name/], [{ Name: 'demo' }, /exists/], [{ Name: 'many', 'Copies per tablet': '5' }, /“Copies per tablet”/],
        [{ Name: 'kept', 'Keep messages or points for': 'soon' }, /“Keep messages/], [{ Name: 'sealed', Shape: 'redis', 'Encrypt values': true }, /“Encrypt values”/],
        [{ Name: 'lonely', 'Copies per tablet': '1' }, /would accept/],
      ]) match(await compare(page, 'New table', fields), expected)
      await press(page, 'lonely')
      match(await compare(page, 'Settings', { 'Split threshold, size': 'big' }), /“Split threshold, size”/)
      match(await compare(page, 'Settings', { 'Split threshold, size': '32MiB' }), /would accept/)

      await go(page, 'operations/access')
      match(await compare(page, 'New token', { Name: 'news', 'Rights, one per line': 'room news/' }), /would accept/)
      match(await compare(page, 'New token', { Name: 'news', 'Rights, one per line': 'read' }), /another name/)
      match(await compare(page, 'New token', { Name: 'typo', 'Rights, one per line': 'read ordrs' }), /no table ordrs yet/)

      await go(page, 'operations/backups')
      for (const Target of ['file://relative/x', 'ftp://x']) doesNotMatch(await compare(page, 'Back up now', { Target }), /would accept/)
      match(await compare(page, 'New schedule', { Target: folder('checked'), Tables: 'ordrs' }), /no table ordrs/)

      await sql('CREATE TABLE parents (id int PRIMARY KEY)')
      await sql('CREATE TABLE children (id int PRIMARY KEY REFERENCES parents)')
      await go(page, 'operations/tables')
      await press(page, 'parents')
      match(await compare(page, 'Drop', { 'Type the table name to confirm': 'parents' }), /children/)

      const [{ leader }] = await get('tablets?table=lonely')
      await go(page, 'operations/servers')
      await press(page, `s${leader}`)
      match(await compare(page, 'Decommission', {}), /server/)
      match(await compare(page, 'Drain', {}), /cannot be drained.*lonely offline/)
      await says(page, /draining, still leads \d/)
      await post(`servers/${leader}:activate`)
    },
    async 'a save keeps an expiry, and works on a crdt table'(page) {
      await post('tables', { name: 'brief', ttl: '1h' })
      for (const [key, ttl] of [['soon', '600s'], ['never', 'off']]) {
        await call('PUT', `tables/brief/rows/${key}?ttl=${ttl}`, 'old')
        const before = await rowOf('brief', key)
        await edit(page, 'brief', key, 'new')
        const after = await until('it is saved', () => rowOf('brief', key).then(row => row.value === 'new' && row))
        insist(Math.abs((after.expires_ms ?? 0) - (before.expires_ms ?? 0)) < 2_000, `${key} expires at ${after.expires_ms}`)
        if (before.expires_ms) await says(page, /^Expires/)
      }
      await post('tables', { name: 'shared', shape: 'crdt' })
      await call('PUT', 'tables/shared/rows/a', 'old')
      await edit(page, 'shared', 'a', 'new')
      await page.locator('pre', { hasText: 'new' }).waitFor()
      await press(page, 'Edit')
      await act(page, 'Delete row', {}, 'Delete', 'Row deleted')
      await says(page, 'Row not found')
    },
    async 'a save changes only what was changed'(page) {
      await sql('CREATE TABLE notes (id int PRIMARY KEY, body text)')
      await post('sql', { sql: 'INSERT INTO notes VALUES (1, $1)', params: ['a\r\nb\nc\rd'] })
      await go(page, 'data?table=notes')
      await doubleClick(page.locator('[role=grid] td').last())
      for (const key of ['Control+End', '!', 'Control+Home', '?', 'Enter']) await page.getByLabel('body', { exact: true }).press(key)
      await says(page, 'Row saved')
      deepStrictEqual(await sql('SELECT body FROM notes'), [['?a\r\nb\nc\rd!']])

      await call('PUT', 'tables/wide/rows/large?column=info:a', 'x'.repeat(250_000))
      await go(page, 'data?table=wide&prefix=large')
      for (const name of ['info:a', 'Save']) await press(page, name)
      await says(page, 'too large')
      deepStrictEqual((await call('GET', 'tables/wide/rows/large?column=info:a')).length, 250_000)

      await go(page, 'operations/tables')
      for (const name of ['notes', 'Settings']) await press(page, name)
      await page.getByLabel('Split threshold, size').fill('64MiB')
      await post('tables/notes:set', { split_load: 9 })
      for (const name of ['Check', 'Save']) await press(page, name)
      await says(page, 'above 64 MiB or 9 requests/s')

      const to = folder('scheduled')
      await post('backups/schedules', { to, every: '15m', keep: 30, table: ['notes', 'brief'] })
      await go(page, 'operations/backups')
      await act(page, 'New schedule', { Target: to, 'Backups to keep': '31' }, 'Schedule', 'Schedule saved')
      deepStrictEqual((await get('backups/schedules')).map(it => [it.every_s, it.keep, it.tables.sort()]), [[900, 31, ['brief', 'notes']]])
      await page.getByRole('group', { name: `Backups at ${to}` }).waitFor()
      await call('DELETE', `backups/schedules?to=${to}`)
      await idle()
      await post('backups:drill', { from: to })
      await idle()
    },
    async 'a dropped table returns, and its backup is not that of its successor'(page) {
      await go(page, 'operations/tables')
      await press(page, 'brief')
      await post('tables/brief:write', Array.from({ length: 998 }, (_, at) => ({ type: 'set', key: `k${at}`, value: 'v' })))
      await press(page, 'Drop')
      await page.getByLabel('Type the table name').fill('brief')
      await until('the rows are counted', async () => (await get('tables/brief')).rows_estimate > 900)
      await press(page, 'Check')
      await says(page, /About 1,0\d\d rows/)
      await press(page, 'Drop table')
      await page.getByRole('button', { name: 'Undrop brief' }).waitFor()
      await post('tables', { name: 'brief' })
      await act(page, 'Undrop brief', { Name: 'former' }, 'Undrop', 'Table former is back')
      await go(page, '')
      for (const name of ['brief none', /^former \d+ (s|min) ago/]) await page.getByRole('row', { name }).waitFor()
      await says(page, /Last proven restore from .*scheduled: \d+ s ago/)
    },
    async 'a page is current, or says that it is not'(page) {
      await go(page, 'operations/tablets')
      await page.getByRole('combobox').selectOption('former')
      await press(page, String((await get('tablets?table=former'))[0].id))
      await act(page, 'Split', { 'Split key': 'k5' }, 'Split', 'Split into')
      await until('both halves are shown', async () => await page.locator('.card').count() === 2)

      await call('PUT', 'tables/demo/rows/stale', 'before')
      await go(page, 'data?table=demo&prefix=stale')
      for (const name of ['stale', 'Edit']) await press(page, name)
      await page.getByLabel('New value').fill('after')
      await page.route('**/v1/tables/demo', () => {})
      await press(page, 'Save')
      await says(page, 'Row saved')
      await page.locator('[aria-busy] pre', { hasText: 'before' }).waitFor()

      await go(page, 'data?table=ordrs&column=id&operator=%3D&value=1')
      await says(page, 'No such table: ordrs')
      await go(page, 'operations/jobs')
      await says(page, 'No running jobs')
      await page.route('**/v1/jobs', route => route.abort())
      await says(page, 'not current')
      await refuse(page, 'jobs', 403, 'PERMISSION_DENIED')
      await page.reload()
      await says(page, 'Cannot ask')
      deepStrictEqual([await page.getByText('No running jobs').count(), await page.locator('.note').count()], [0, 0])
    },
    async 'a run of narrow ranges is a hot range, and an even load is none'(page) {
      let starts
      await alter(page, 'heat/history*', history => {
        const rates = reads => ({ reads_per_s: history.times.map(() => reads), writes_per_s: history.times.map(() => 0) })
        const keys = starts.map(start => `k${String(start).padStart(4, '0')}`)
        return { ...history, ...rates(10 * keys.length), ranges: keys.map((from, at) => ({ ...history.ranges[0], table: 'demo', from, to: keys[at + 1] ?? null, ...rates(10) })) }
      })
      starts = [0, 1_000, ...Array.from({ length: 45 }, (_, at) => 2_000 + 2 * at), 2_100, 3_000, 4_000]
      await go(page, '')
      await says(page, /90% go to demo k2000 to k2100/)
      starts = Array.from({ length: 50 }, (_, at) => 22 * at)
      await page.reload()
      await says(page, 'spread over many keys')
    },
    async 'a value is exact, or can be opened whole'(page) {
      const opens = async text => {
        await press(page, 'Show all')
        deepStrictEqual(await page.getByRole('dialog').locator('pre').textContent(), text)
        await press(page, 'Done')
      }
      const { offset } = await post('tables/shop:append?topic=long', 'm'.repeat(330))
      await go(page, 'data?table=shop&topic=long')
      await says(page, offset)
      await opens('m'.repeat(330))

      await go(page, 'sql')
      const values = ["'null'::jsonb", "'\\x00ff'::bytea", "'2026-03-01 07:00:00.5'::timestamp", "'2026-03-01 07:00:00Z'::timestamptz", `ARRAY['a b', NULL, 'c']`, 'ARRAY[76561198004879311]', "ARRAY['\\x00'::bytea]", `'{"a":[1.10]}'::jsonb`, '1e100::float8', '1e15::float8', '0.00001::float8', '0.1::float4', "'1 day 2 h'::interval"]
      await page.getByLabel('Statement', { exact: true }).fill(`SELECT ${values}, repeat('v', 603)`)
      await press(page, 'Run')
      await opens('v'.repeat(603))
      deepStrictEqual((await page.locator('.result td').allTextContents()).slice(0, -1), (await sql(`SELECT ${values.map(value => `(${value})::text`)}`))[0])

      await call('POST', 'tables/metrics:write-lines', 'big value=1234567')
      await go(page, 'data?table=metrics&prefix=big')
      await says(page, '1,234,567 max')

      await go(page, 'rooms?room=exact')
      await press(page, 'Join')
      await says(page, '1 member')
      await page.getByLabel('Message', { exact: true }).fill('{"text":"a\\nb"}')
      await press(page, 'Publish')
      await says(page, '"text": "a\\nb"')

      await go(page, 'runbook')
      const blocks = readFileSync('docs/runbook.md', 'utf8').match(/^ *```.*\n[^]*?\n *```/gm).map(block => block.split('\n').length - 2)
      await page.locator('.book pre').first().waitFor()
      deepStrictEqual((await page.locator('.book pre').allTextContents()).map(text => text.split('\n').length - 1), blocks)
    },
    async 'older versions reach past a deletion, and paging skips nothing'(page) {
      for (const [method, value] of [['PUT', 'first'], ['DELETE'], ['PUT', 'second']]) await call(method, 'tables/demo/rows/twice', value)
      await go(page, 'data?table=demo&prefix=twice')
      for (const name of ['twice', 'Load older version']) await press(page, name)
      await says(page, /^Deleted/)
      await until('both values are there', async () => (await page.locator('pre').allTextContents()).join() === 'second,first')
      await press(page, 'Load older version')
      await says(page, 'no older version')

      await post('tables', { name: 'paged', shape: 'wide' })
      await post('tables/paged/families', { name: 'f' })
      const cells = count => Array.from({ length: count }, (_, at) => ({ column: `f:${at}`, time_us: '0', value: '' }))
      const rows = [...Array.from({ length: 60 }, (_, at) => ({ key: `r${at + 10}`, cells: cells(50) })), { key: 's', cells: cells(2_500) }]
      await call('POST', 'tables/paged:load?format=jsonl', rows.map(row => JSON.stringify(row)).join('\n'))
      await go(page, 'data?table=paged')
      const seen = []
      for (let more = true; more;) {
        await page.locator('.waits:not([aria-busy]) > .scroll').waitFor()
        seen.push(...await page.locator('tbody').evaluate(body => [...body.rows].map(({ cells }) => cells[0].textContent + cells[1].textContent)))
        more = await page.locator('#more').count()
        if (more) await page.locator('#more').click()
      }
      deepStrictEqual([seen.length, new Set(seen).size], [5_500, 5_500])

      await sql('CREATE TABLE numbers (id int PRIMARY KEY)')
      await sql('INSERT INTO numbers SELECT generate_series(1, 150)')
      for (const [order, gone, next] of [['', 1, '101'], ['&sort=id&order=desc', 150, '50']]) {
        await go(page, `data?table=numbers${order}`)
        await says(page, /^1–100/)
        await sql(`DELETE FROM numbers WHERE id = ${gone}`)
        await press(page, 'Next page')
        await says(page, /^101–/)
        deepStrictEqual(await page.locator('[role=grid] td').nth(2).textContent(), next)
      }
    },
    async 'locks, named watches and the usage of prefixes are listed'(page) {
      const { fence } = await post('tables/demo:lock', { key: 'a/lock', ttl: '1m' })
      const watch = await fetch(`${address()}/v1/tables/demo/watch?name=mailer`)
      await watch.body.cancel()
      for (const [part, row] of [['locks', `a/lock ${fence}`], ['usage', /^seat\/ 2 /], ['watches', 'mailer demo']]) {
        await go(page, `operations/${part}`)
        if (part !== 'watches') await page.getByRole('combobox').selectOption('demo')
        await page.getByRole('row', { name: row }).waitFor()
        await look(page, part)
      }
    },
    async 'a token for a prefix starts at its data, and the end of access clears every tab'(page) {
      await using cluster = await startCluster('prefixed', '--auth', 'required')
      const { url: closed, api: admin } = cluster
      await admin.post('tables', { name: 'orders' })
      await admin.call('PUT', 'tables/orders/rows/ann/1', 'private')
      const signIn = async name => {
        const { secret } = await admin.post('tokens', { name, allow: ['read,write orders/ann/', 'room ann/'] })
        await page.getByLabel('Access token').fill(secret)
        await press(page, 'Sign in')
        await page.getByRole('cell', { name: 'private' }).waitFor()
      }
      await page.goto(closed)
      await signIn('first')
      deepStrictEqual([await page.getByLabel('Key prefix').inputValue(), await page.locator('.failed, .note').count()], ['ann/', 0])

      const other = await page.context().newPage()
      await other.goto(`${closed}/#/rooms?room=ann/a`)
      await press(other, 'Join')
      await says(other, 'Joined ann/a')
      await other.getByLabel('Name').fill('bob/a')
      await press(other, 'Join')
      await says(other, 'Not joined')
      await other.goto(`${closed}/#/sql`)
      await other.getByLabel('Statement', { exact: true }).fill("SELECT 'private'")
      await press(other, 'Run')
      await admin.call('DELETE', 'tokens/first')
      for (const tab of [page, other]) await tab.getByLabel('Access token').waitFor()
      await signIn('second')
      await says(other, 'Statements that you run appear here')

      await page.context().setOffline(true)
      await press(page, 'Sign out')
      for (const tab of [page, other]) await says(tab, 'Signed out')
      for (const tab of [page, other]) await tab.goto('about:blank')
      await page.context().setOffline(false)
      deepStrictEqual((await page.goto(`${closed}/v1/tables`)).status(), 401)
    },
  }
}
