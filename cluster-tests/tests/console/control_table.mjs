// A case for every control of the console that writes. controls.mjs runs them, and fails if one is missing.
//
// A case gets a page, a new name, and a function that opens an address. It prepares the action, and returns:
//
//     button      what starts it
//     success     what the page then says
//     isDone      whether it has taken effect exactly once. The test also counts the accepted writes
//     interfere   the change by another client, `then` what the page says after it, and `isKept` whether it has survived
//     after       makes the cluster ready for the next case

import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { doubleClick, enter, place, press, startProcess, until } from './harness.mjs'

const CONFLICT = /Write conflict/

/** It runs until it is cancelled. */
const endless = name => `SELECT sum(n % 7) AS ${name} FROM generate_series(1, 1000000000000) n`

const buttonOf = (scope, name) => scope.getByRole('button', { name, exact: true })

/** Opens a dialog, fills it, and passes its check. Gives its last button. */
async function prepare(scope, opener, fields, verb) {
  await press(scope, opener)
  const dialog = (scope.page?.() ?? scope).getByRole('dialog')
  await dialog.waitFor()
  for (const [label, value] of Object.entries(fields)) await enter(dialog.getByLabel(label).first(), value)
  if (await buttonOf(dialog, 'Check').count()) await press(dialog, 'Check')
  await dialog.locator('button.strong:enabled').waitFor()
  return buttonOf(dialog, verb)
}

/** Joins a room, and replies to its requests. */
async function subscribe(socket, room) {
  const [heard, seen] = [[], new Set()]
  const send = object => socket.send(JSON.stringify(object))
  socket.onopen = () => send({ type: 'join', rooms: [room] })
  socket.onmessage = ({ data }) => {
    const { type, message, reply_to } = JSON.parse(data)
    seen.add(type)
    if (type === 'message') heard.push(message)
    if (reply_to) send({ type: 'publish', room: reply_to, message: 'yes' })
  }
  await until('the room is joined', () => seen.has('joined'))
  return { heard, close: () => socket.close() }
}

export async function dataControls({ call, get, post, sql, socketTo }) {
  for (const [name, shape] of Object.entries({ plain: 'rows', wide: 'wide', log: 'log', bucket: 'files' })) await post('tables', { name, shape })
  await post('tables/wide/families', { name: 'f' })
  await sql('CREATE TABLE accounts (name text PRIMARY KEY, balance int)')
  const read = path => call('GET', path).catch(() => null)
  const has = (path, value) => async () => await read(path) === value
  const put = (path, value) => () => call('PUT', path, value)

  /** The editor of a plain row or a cell, whose value is `old` and becomes `mine`. */
  const editor = (pathOf, open) => async (page, name, go) => {
    const path = pathOf(name)
    await put(path, 'old')()
    await open(page, name, go)
    return { path, button: buttonOf(page, 'Save'), success: /saved/, isDone: has(path, 'mine'), interfere: put(path, 'theirs'), then: CONFLICT, isKept: has(path, 'theirs') }
  }
  const row = editor(name => `tables/plain/rows/${name}`, async (page, name, go) => {
    await go(`data?table=plain&prefix=${name}`)
    for (const each of [name, 'Edit']) await press(page, each)
    await page.getByLabel('New value').fill('mine')
  })
  const cell = editor(name => `tables/wide/rows/${name}?column=f:a`, async (page, name, go) => {
    await go(`data?table=wide&prefix=${name}`)
    await press(page, 'f:a')
    await page.getByLabel('Value', { exact: true }).fill('mine')
  })
  /** The button that a conflict with the value `first` has offered. */
  const replacing = (open, write) => async (page, name, go) => {
    const found = await open(page, name, go)
    await (write?.(name) ?? put(found.path, 'first')())
    await found.button.click()
    await buttonOf(page, 'Replace it').waitFor()
    return { ...found, button: buttonOf(page, 'Replace it') }
  }
  const deleting = (open, opener) => async (page, name, go) => {
    const found = await open(page, name, go)
    return { ...found, button: await prepare(page, opener, {}, 'Delete'), success: /deleted/, isDone: has(found.path, null) }
  }

  const balance = (name, value) => async () => (await sql(`SELECT max(balance) FROM accounts WHERE name = '${name}'`))[0][0] === value
  const setBalance = (name, value) => sql(`INSERT INTO accounts VALUES ('${name}', ${value}) ON CONFLICT (name) DO UPDATE SET balance = ${value}`)
  const account = name => ({ interfere: () => setBalance(name, 150), isKept: balance(name, 150) })
  const gridSave = async (page, name, go) => {
    await setBalance(name, 100)
    await go(`data?table=accounts&prefix=${name}`)
    await doubleClick(page.getByRole('gridcell', { name: '100', exact: true }))
    await page.getByRole('dialog').getByLabel('balance', { exact: true }).fill('70')
    return { ...account(name), button: buttonOf(page, 'Save'), success: /Row saved/, isDone: balance(name, 70), then: CONFLICT }
  }

  /** A statement of another client, on the page Statements. */
  const statement = async (page, name, go) => {
    const ended = sql(endless(name)).then(() => false, () => true)
    const stop = () => sql(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query = '${endless(name)}'`).then(() => ended)
    await until('it runs', async () => (await sql(`SELECT 1 FROM pg_stat_activity WHERE query = '${endless(name)}'`)).length)
    await go('operations/statements')
    const line = page.getByRole('row', { name: endless(name) })
    await line.waitFor()
    // Only writes get an answer, so the line stays, as it does until the next refresh.
    await page.route('**/v1/sql', route => 'ebla-request-id' in route.request().headers() && route.fallback())
    return { line, isDone: () => ended, interfere: stop, then: /already ended/, after: stop }
  }
  const room = verb => async (page, name, go) => {
    await go('rooms')
    await page.getByLabel('To room').fill(name)
    await page.getByLabel('Message', { exact: true }).fill(name)
    const { heard, close } = await subscribe(socketTo('rooms'), name)
    const leave = () => (close(), until('the room is empty', async () => (await get(`rooms/${name}`)).subscribers === 0))
    const isDone = () => until('it arrives', () => heard.length).then(count => count === 1)
    return { button: buttonOf(page, verb), success: /Delivered to 1 |replied/, isDone, interfere: leave, then: /Delivered to 0|no subscribers/, after: leave }
  }
  const file = name => `tables/bucket/files/${name}/a`

  return {
    'row.save': row,
    'row.replace': replacing(row),
    'row.delete': deleting(row, 'Delete row'),
    'cell.save': cell,
    'cell.replace': replacing(cell),
    'cell.delete-column': deleting(cell, 'Delete column'),
    'cell.delete-row': deleting(cell, 'Delete row'),
    async 'cell.add'(page, name, go) {
      await cell(page, name, go)
      await page.getByLabel('Column of the cell').fill('f:n')
      await page.getByLabel('Value', { exact: true }).fill('5')
      const add = async number => (await post(`tables/wide/rows/${name}:add?column=f:n`, String(number))).counter
      return { button: buttonOf(page, 'Add'), success: /now 5/, isDone: async () => await add(0) === '5', interfere: () => add(2), then: /now 7/ }
    },
    'grid.save': gridSave,
    'grid.replace': replacing(gridSave, name => setBalance(name, 120)),
    async 'grid.insert'(page, name, go) {
      await go(`data?table=accounts&prefix=${name}`)
      const button = await prepare(page, 'New row', { name, balance: '1' }, 'Insert')
      return { ...account(name), button, success: /inserted/, isDone: balance(name, 1), then: /duplicate key/i }
    },
    async 'grid.delete'(page, name, go) {
      await setBalance(name, 100)
      await go(`data?table=accounts&prefix=${name}`)
      await page.getByLabel('Select row 1').check()
      return { ...account(name), button: await prepare(page, 'Delete 1 row', {}, 'Delete'), success: /^1 row deleted/, isDone: balance(name, null), then: /0 of 1/ }
    },
    async 'sql.run'(page, name, go) {
      await setBalance(name, 5)
      await go('sql')
      await page.getByLabel('Statement', { exact: true }).fill(`UPDATE accounts SET balance = balance + 100 WHERE name = '${name}'`)
      return { ...account(name), button: buttonOf(page, 'Run'), success: /UPDATE: 1 row/, isDone: balance(name, 105), then: /1 row/, isKept: balance(name, 250) }
    },
    async 'statement.cancel'(page, name, go) {
      const found = await statement(page, name, go)
      return { ...found, button: found.line.getByRole('button', { name: /^Cancel/ }), success: /request sent/ }
    },
    async 'session.end'(page, name, go) {
      const found = await statement(page, name, go)
      await press(found.line, /^End/)
      return { ...found, button: buttonOf(page, 'End session'), success: /Session \d+ ended/ }
    },
    async 'statistics.reset'(page, _, go) {
      await go('operations/statements')
      const button = await prepare(page, 'Reset', {}, 'Reset statistics')
      return { button, success: /reset/, interfere: () => sql('SELECT pg_stat_statements_reset()'), then: /reset/ }
    },
    async 'log.append'(page, name, go) {
      await go(`data?table=log&topic=${name}`)
      await page.getByLabel('Message', { exact: true }).fill('mine')
      const has = count => async () => (await read(`tables/log/messages?topic=${name}`)).match(/"offset"/g).length === count
      return { button: buttonOf(page, 'Append'), success: /appended/, isDone: has(1), interfere: () => post(`tables/log:append?topic=${name}`, 'theirs'), then: /appended/, isKept: has(2) }
    },
    'room.publish': room('Publish'),
    'room.request': room('Request'),
    async 'file.upload'(page, name, go) {
      await go(`data?table=bucket&prefix=${name}/`)
      const picker = page.getByLabel('Add files')
      await picker.waitFor()
      const choose = times => options => picker.evaluate((input, times) => {
        for (let time = 0; time < times; time++) {
          const chosen = new DataTransfer()
          chosen.items.add(new File(['mine'], 'a'))
          Object.assign(input, { files: chosen.files }).dispatchEvent(new Event('change'))
        }
      }, times, options)
      return { click: choose(1), clickTwice: choose(2), success: /1 of 1/, isDone: has(file(name), 'mine'), interfere: put(file(name), 'theirs'), then: /exists/, isKept: has(file(name), 'theirs') }
    },
    async 'file.delete'(page, name, go) {
      await put(file(name), 'old')()
      await go(`data?table=bucket&prefix=${name}/`)
      await press(page, 'a')
      const button = await prepare(page, 'Delete file', {}, 'Delete')
      return { button, success: /deleted/, isDone: has(file(name), null), interfere: put(file(name), 'theirs'), then: CONFLICT, isKept: has(file(name), 'theirs') }
    },
  }
}

export async function clusterControls({ call, get, post }) {
  const exists = (path, isThere = true) => async () => await get(path).then(() => true, () => false) === isThere
  const idle = () => until('no job runs', async () => (await get('jobs?running=true')).length === 0)
  const folder = name => (mkdirSync(join(place, name), { recursive: true }), `file://${join(place, name)}`)
  const purge = name => () => call('DELETE', `tables/${name}?purge=true`).catch(() => {})

  const openTable = async (page, name, go) => {
    await post('tables', { name })
    await go('operations/tables')
    await press(page, name)
  }
  /** The card of the first tablet of a new table. */
  const openTablet = async (page, name, go, settings) => {
    await post('tables', { name, ...settings })
    const [tablet] = await get(`tablets?table=${name}`)
    await go('operations/tablets')
    await page.getByRole('combobox').selectOption(name)
    await press(page, String(tablet.id))
    const split = () => post(`tablets/${tablet.id}:split`, { at: 'c' })
    return { interfere: split, then: /is gone/, after: () => idle().then(purge(name)) }
  }
  const openToken = async (page, name, go, verb) => {
    const create = () => post('tokens', { name, allow: 'read' })
    await create()
    await go('operations/access')
    const interfere = () => call('DELETE', `tokens/${name}`).then(create)
    return { button: await prepare(page, `${verb} ${name}`, {}, verb), interfere, then: CONFLICT, isKept: exists(`tokens/${name}`) }
  }
  const isPaused = paused => async () => (await get('balancer')).paused === paused
  const unschedule = to => () => call('DELETE', `backups/schedules?to=${to}`).catch(() => {}).then(idle)
  const keeps = (to, keep) => async () => (await get('backups/schedules')).find(({ url }) => url === to)?.keep === keep
  const openSchedule = async (page, name, go) => {
    const to = folder(name)
    await post('backups/schedules', { to, every: '15m', keep: 30, table: 'saved' })
    await go('operations/backups')
    return { to, interfere: () => post('backups/schedules', { to, keep: 50 }), then: CONFLICT, isKept: keeps(to, 50), after: unschedule(to) }
  }
  /** A backup that runs until it is cancelled. */
  const slowBackup = async () => (await post('backups', { to: folder('slow'), table: 'large', rate: '1KiB/s' })).job
  const cancelAll = async () => {
    for (const { id } of await get('jobs?running=true')) await post(`jobs/${id}:cancel`).catch(() => {})
    await idle()
  }

  for (const name of ['saved', 'large']) await post('tables', { name })
  await call('PUT', 'tables/large/rows/a', crypto.getRandomValues(new Uint8Array(65_536)).toBase64().repeat(20))
  const backup = await post('backups', { to: folder('first'), table: 'saved' })
  await idle()

  return {
    async 'table.create'(page, name, go) {
      await go('operations/tables')
      const button = await prepare(page, 'New table', { Name: name }, 'Create')
      return { button, success: /created/, isDone: exists(`tables/${name}`), interfere: () => post('tables', { name }), then: /already exists/, after: purge(name) }
    },
    async 'table.set'(page, name, go) {
      await openTable(page, name, go)
      const button = await prepare(page, 'Settings', { 'Split threshold, requests/s': '77' }, 'Save')
      const hasLoad = load => async () => (await get(`tables/${name}`)).split_load === load
      return { button, success: /saved/, isDone: hasLoad(77), interfere: () => post(`tables/${name}:set`, { split_load: 9 }), then: CONFLICT, isKept: hasLoad(9), after: purge(name) }
    },
    async 'table.drop'(page, name, go) {
      await openTable(page, name, go)
      const button = await prepare(page, 'Drop', { 'Type the table name': name }, 'Drop table')
      const interfere = () => purge(name)().then(() => post('tables', { name }))
      return { button, success: /dropped/, isDone: exists(`tables/${name}`, false), interfere, then: CONFLICT, isKept: exists(`tables/${name}`), after: purge(name) }
    },
    async 'table.undrop'(page, name, go) {
      await post('tables', { name })
      await call('DELETE', `tables/${name}`)
      await go('operations/tables')
      const button = await prepare(page, `Undrop ${name}`, {}, 'Undrop')
      return { button, success: /is back/, isDone: exists(`tables/${name}`), interfere: () => post(`tables/${name}:undrop`, {}), then: CONFLICT, after: purge(name) }
    },
    async 'tablet.split'(page, name, go) {
      const found = await openTablet(page, name, go)
      const button = await prepare(page, 'Split', { 'Split key': 'm' }, 'Split')
      return { ...found, button, success: /Split into/, isDone: async () => (await get(`tablets?table=${name}`)).length === 2 }
    },
    async 'tablet.merge'(page, name, go) {
      return { ...await openTablet(page, name, go, { split_at: 'm' }), button: await prepare(page, 'Merge', {}, 'Merge'), success: /is merging/ }
    },
    async 'tablet.move'(page, name, go) {
      return { ...await openTablet(page, name, go, { replicas: 1 }), button: await prepare(page, 'Move', {}, 'Move'), success: /is moving/ }
    },
    async 'tablet.transfer-leader'(page, name, go) {
      return { ...await openTablet(page, name, go), button: await prepare(page, 'Transfer leader', {}, 'Transfer'), success: /now the leader/ }
    },
    async 'token.create'(page, name, go) {
      await go('operations/access')
      const button = await prepare(page, 'New token', { Name: name, Rights: 'read' }, 'Create')
      return { button, success: /created/, isDone: exists(`tokens/${name}`), interfere: () => post('tokens', { name, allow: 'read' }), then: /another name/ }
    },
    'token.rotate': async (page, name, go) => ({ ...await openToken(page, name, go, 'Rotate'), success: /rotated/ }),
    'token.revoke': async (page, name, go) => ({ ...await openToken(page, name, go, 'Revoke'), success: /revoked/, isDone: exists(`tokens/${name}`, false) }),
    async 'backup.create'(page, name, go) {
      await go('operations/backups')
      await press(page, 'Back up now')
      await page.getByLabel('Target').fill(folder(name))
      await page.getByRole('dialog').getByLabel('Tables').selectOption('saved')
      await press(page, 'Check')
      await page.getByText('would accept').waitFor()
      return { button: buttonOf(page, 'Back up'), success: /started/, interfere: slowBackup, then: /job|running|under way/i, after: cancelAll }
    },
    async 'backup.restore'(page, name, go) {
      await go('operations/backups')
      const button = await prepare(page.getByRole('group', { name: `Backups at ${folder('first')}` }), `Restore ${backup.id}`, { 'New name': name }, 'Restore')
      return { button, success: /is restoring/, isDone: exists(`tables/${name}`), interfere: () => post('tables', { name }), then: /exists/, after: () => idle().then(purge(name)) }
    },
    async 'schedule.set'(page, name, go) {
      const found = await openSchedule(page, name, go)
      return { ...found, button: await prepare(page, /^Change the schedule/, { 'Backups to keep': '40' }, 'Schedule'), success: /saved/, isDone: keeps(found.to, 40) }
    },
    async 'schedule.remove'(page, name, go) {
      const found = await openSchedule(page, name, go)
      return { ...found, button: await prepare(page, /^Remove the schedule/, {}, 'Remove'), success: /removed/, isDone: keeps(found.to, undefined) }
    },
    async 'job.cancel'(page, _, go) {
      const job = await slowBackup()
      await go('operations/jobs')
      return { button: await prepare(page, `Cancel job ${job}`, {}, 'Cancel the job'), success: /is cancelled/, interfere: cancelAll, then: /ended|cancelled/, after: cancelAll }
    },
    async 'balancer.resume'(page, _, go) {
      await go('operations/balancer')
      await buttonOf(page, 'Resume').waitFor()
      return { button: buttonOf(page, 'Resume'), success: /resumed/, isDone: isPaused(false), interfere: () => post('balancer:pause'), then: /resumed/, after: () => post('balancer:pause') }
    },
    async 'balancer.pause'(page, _, go) {
      await post('balancer:resume')
      await go('operations/balancer')
      const pause = () => post('balancer:pause')
      return { button: await prepare(page, 'Pause', {}, 'Pause'), success: /paused/, isDone: isPaused(true), interfere: pause, then: /paused/, after: pause }
    },
  }
}

/** Adds tablet servers to a cluster, and stops them. They hold no copies. Gives their ids. */
async function loseServers({ api: { get }, master, token }, count) {
  await until('the system table is placed', () => get('tablets?table=ebla.rooms').then(([tablet]) => tablet, () => null))
  const first = (await get('servers')).length
  const flags = ['--masters', master, '--memory', '32MiB']
  const started = Array.from({ length: count }, (_, at) => startProcess('tabletserver', `lost-${at}`, flags, { EBLA_TOKEN: token }))
  const all = await until('the servers have joined', () => get('servers').then(all => all.length === first + count && all))
  await Promise.all(started.map(({ stop }) => stop()))
  return all.slice(first).map(({ id }) => id)
}

export async function serverControls(cluster) {
  const { call, get, post } = cluster.api
  // Two controls use up a server in each of the four scenarios.
  const lost = await loseServers(cluster, 8)
  const serverOf = async id => (await get('servers')).find(each => each.id === id)
  const duty = name => () => post(`servers/2:${name}`)
  const hasDuty = name => async () => (await serverOf(2)).duty === name
  const openServer = async (page, go, id) => {
    await go('operations/servers')
    await press(page, `s${id}`)
  }
  const leaving = (verb, success, name) => async (page, _, go) => {
    await openServer(page, go, 2)
    return { button: await prepare(page, verb, {}, verb), success, isDone: hasDuty(name), interfere: duty('drain'), then: CONFLICT, isKept: hasDuty('drained'), after: duty('activate') }
  }
  const removing = (verb, success) => async (page, _, go) => {
    const id = lost.pop()
    await until('it cannot be restarting', async () => (await serverOf(id)).silent_ms >= 10_000)
    await openServer(page, go, id)
    const interfere = () => call('DELETE', `servers/${id}`)
    return { button: await prepare(page, verb, {}, verb), success, isDone: async () => !await serverOf(id), interfere, then: /no (tablet )?server/i }
  }

  return {
    'server.drain': leaving('Drain', /Draining/, 'drained'),
    'server.decommission': leaving('Decommission', /Decommissioning/, 'leaves'),
    async 'server.activate'(page, _, go) {
      await duty('drain')()
      await openServer(page, go, 2)
      await buttonOf(page, 'Activate').waitFor()
      return { button: buttonOf(page, 'Activate'), success: /active again/, isDone: hasDuty('serves'), interfere: duty('drain'), then: /active again/, after: duty('activate') }
    },
    'server.declare-dead': removing('Declare dead', /declared dead/),
    'server.forget': removing('Forget', /was removed/),
  }
}
