// Drives the console in a browser against `ebla dev`: reads its charts, finds hot keys and splits their tablet, edits
// and searches rows, uploads files, restores a table, and runs the actions of operators. axe checks every page.
// The page of docs/http.md runs, too.
//
//     console_test.mjs EBLA BROWSER [PATTERN]      with its libraries in $NODE_PROJECT
//
// The pattern selects steps and controls by name. A step can need the tables of earlier ones.
// With CONSOLE_PICTURES=DIRECTORY it leaves pictures of the pages there.

import { deepStrictEqual } from 'node:assert'
import { mkdirSync, readFileSync } from 'node:fs'
import { createServer, get as forward } from 'node:http'
import { join } from 'node:path'
import { testControls } from './controls.mjs'
import { dataSteps } from './data_steps.mjs'
import { apiOf, ends, enter, insist, isSelected, launch, look, onPage, place, press, settled, startCluster, together, until } from './harness.mjs'
import { trustSteps } from './trust_steps.mjs'

/** Serves the page of the manual from a place of its own. */
async function servePage(text) {
  const server = createServer((_, response) => response.setHeader('content-type', 'text/html').end(text()))
  await new Promise(done => server.listen(0, '127.0.0.1', done))
  ends.push(() => server.close())
  return `http://127.0.0.1:${server.address().port}`
}

/** The address of the cluster that the steps use, and that of the manual's page. */
let web, origin

const { call, get } = apiOf(() => web)

/** The timer of a load on ten keys. It runs until their range is split. */
let heat

function makeHeat() {
  heat = setInterval(() => {
    for (let key = 200; key < 210; key++) fetch(`${web}/v1/tables/demo/rows/k${key}`).then(answer => answer.arrayBuffer(), () => {})
  }, 100)
  ends.push(() => clearInterval(heat))
}

/**
 * Runs an action through its dialog, with its check if it has one.
 * @param {import('playwright-core').Page} page
 * @param {string | RegExp} button Opens the dialog.
 * @param {Record<string, string>} fields Values by label.
 * @param {string} verb The second button of the dialog.
 * @param {string} done A part of the note that reports success.
 * @returns {Promise<void>}
 */
async function act(page, button, fields, verb, done) {
  await press(page, button)
  const dialog = page.getByRole('dialog')
  for (const [name, value] of Object.entries(fields)) await enter(dialog.getByLabel(name), value)
  await dialog.waitFor()
  if (await dialog.getByRole('button', { name: 'Check' }).count()) await press(dialog, 'Check')
  await press(dialog, verb)
  await page.locator('.note', { hasText: done }).waitFor()
}

/**
 * The labels of a chart, and the part of its width that its lines cover.
 * @param {import('playwright-core').Page} page
 * @param {string} title
 * @returns {Promise<{ scale: string[], times: string[], filled: number }>}
 */
function readChart(page, title) {
  return page.locator('.chart', { has: page.getByRole('img', { name: title }) }).evaluate(chart => {
    const texts = selector => [...chart.querySelectorAll(selector)].map(label => label.textContent)
    const widths = [...chart.querySelectorAll('path')].map(path => path.getBBox().width)
    return { scale: texts('.scale span'), times: texts('.time-axis span'), filled: Math.max(...widths) / chart.querySelector('svg').viewBox.baseVal.width }
  })
}

/**
 * Lets the page get a changed answer of the cluster.
 * @param {import('playwright-core').Page} page
 * @param {string} path Below /v1, as a glob.
 * @param {(answer: any) => unknown} change
 * @returns {Promise<unknown>}
 */
const alter = (page, path, change) => page.route(`**/v1/${path}`, async route =>
  route.fulfill({ json: change(await (await fetch(route.request().url())).json()) }))

/**
 * Lets the page get a refusal, whose message is `refused`.
 * @param {import('playwright-core').Page} page
 * @param {string} path Below /v1, as a glob.
 * @param {number} status
 * @param {string} reason
 * @returns {Promise<unknown>}
 */
const refuse = (page, path, status, reason) => page.route(`**/v1/${path}`, route => route.fulfill({ status, json: { reason, message: 'refused' } }))

/**
 * Types into the search box, and waits for the total.
 * @param {import('playwright-core').Page} page
 * @param {string} words
 * @param {string} total
 * @returns {Promise<void>}
 */
async function find(page, words, total) {
  await page.getByLabel('Words').fill(words)
  await page.getByText(total, { exact: true }).waitFor()
}

/** A table with a search index. Its facets need quotes, and more digits than a JavaScript number has. */
async function makeProducts() {
  await call('POST', 'tables', { name: 'products' })
  await call('POST', 'tables/products/schema', { columns: 'title text, "made by" text, lot bigint, sale boolean' })
  const rows = [
    ['eu/1', `{"title":"🥾🥾 <b>Waterproof</b> trail shoes","made by":"O'Neil \\\\ <i>","lot":9007199254740993,"sale":true}`],
    ['eu/2', JSON.stringify({ title: `${'long '.repeat(200)}sandals${' text'.repeat(200)}` })],
    ...Array.from({ length: 25 }, (_, at) => [`us/${at}`, '{"title":"Road shoes","made by":"Acme","sale":false}']),
  ]
  await call('POST', 'tables/products:write', rows.map(([key, value]) => ({ type: 'set', key, value })))
  await call('POST', 'tables/products/search', { text: ['title'], facet: ['made by', 'lot', 'sale'] })
  await call('POST', 'feeds/products.search:wait')
}

/** JSON that JSON.parse and JSON.stringify would change: by its numbers, the order of its keys, a duplicate and an escape. */
const DOCUMENT = '{"z":12345678901234567890, "2":1.10,"1":[ ],"z":"<b>\\u00e9\\"{,</b>",\r\n"deep":{"list":[1e3,{}],"note":"the end of the document"}}'
const INDENTED = `{
  "z": 12345678901234567890,
  "2": 1.10,
  "1": [],
  "z": "<b>\\u00e9\\"{,</b>",
  "deep": {
    "list": [
      1e3,
      {}
    ],
    "note": "the end of the document"
  }
}`

/** One second as FLAC. Firefox would download a WAV file, and not play it. */
const SILENCE = Uint8Array.fromBase64('ZkxhQ4AAACIPoA+gAAAAAAAAAfQA8AAAH0AAAAAAAAAAAAAAAAAAAAAA//h0CAAPn4IAAABS4//4dAgBD5/pAAAAz+I=')

/** Files that request `/ran` if a browser trusts them. */
const SCRIPT = "globalThis.ran = true; fetch('/ran')"
const SCRIPTED = [
  ['page.html', 'text/html', `<script>${SCRIPT}</script><img src="/ran"><meta http-equiv="refresh" content="0;/ran">`],
  ['logo.svg', 'image/svg+xml', `<svg xmlns="http://www.w3.org/2000/svg" width="120" height="120" onload="${SCRIPT}">
    <script>${SCRIPT}</script><style>@import "/ran";</style><image href="/ran"/><circle cx="60" cy="60" r="50" style="fill:teal"/></svg>`],
  ['code.js', 'text/javascript', SCRIPT],
  ['code.txt', 'text/plain;a=b,text/javascript', SCRIPT],
].map(([name, mimeType, text]) => ({ name, mimeType, buffer: Buffer.from(text) }))

/**
 * Serves the console through a proxy that records what arrives. Its page `/trusting` loads the uploaded scripts.
 * @param {(string | undefined)[]} seen
 * @returns {Promise<string>} Its address.
 */
async function recordRequests(seen) {
  const scripts = ['code.js', 'code.txt'].map(name => `<script src="/v1/tables/media/files/site/${name}"></script>`).join('')
  const server = createServer(({ url }, response) => {
    seen.push(url)
    if (url === '/trusting') return response.setHeader('content-type', 'text/html').end(scripts)
    forward(web + url, answer => answer.pipe(response.writeHead(answer.statusCode, answer.headers))).on('error', () => response.destroy())
  })
  await new Promise(done => server.listen(0, '127.0.0.1', done))
  ends.push(() => server.close())
  return `http://127.0.0.1:${server.address().port}`
}

const steps = {
  async 'the overview says how the cluster is and where its load is'(page) {
    await page.goto(web)
    await page.getByRole('heading', { name: /tablet.* available/ }).waitFor()
    await page.getByText(/\d requests\/s/).waitFor()
    await page.locator('.alarm', { hasText: /Next step:.*balancer resume/ }).waitFor()
    await look(page, 'overview')
  },
  async 'the data of a new cluster fills its charts'(page) {
    await page.goto(web)
    const { scale, times, filled } = await readChart(page, 'Throughput')
    insist(filled > 0.99, `the lines fill ${filled} of the chart`)
    insist(scale.length >= 3 && scale.at(-1) === '0/s' && scale.every(label => label.endsWith('/s')), `the scale is ${scale}`)
    insist(times.length >= 2 && times.every(label => /^\d\d:\d\d$/.test(label)), `the times are ${times}`)
    const latency = await readChart(page, 'Latency, p99')
    insist(/^[\d.]+ (µs|ms|s)$/.test(latency.scale[0]), `the scale is ${latency.scale}`)
    const isFirstColumnEmpty = await page.locator('.heat canvas').evaluate(canvas => {
      const colour = [...canvas.getContext('2d').getImageData(0, 0, 1, 1).data.slice(0, 3)].map(part => part.toString(16).padStart(2, '0'))
      return `#${colour.join('')}` === getComputedStyle(canvas).getPropertyValue('--unseen').trim()
    })
    insist(!isFirstColumnEmpty, 'the heat map starts before the data')
    await page.locator('.colours', { hasText: 'requests/s' }).waitFor()
  },
  async 'a full hour is drawn whole, with its gaps'(page) {
    const hour = value => Array.from({ length: 60 }, (_, at) => at >= 20 && at < 30 ? null : value)
    const times = Array.from({ length: 60 }, (_, at) => new Date(2026, 0, 1, 10, at).getTime())
    await alter(page, 'heat/history*', history => ({ ...history, times, reads_per_s: hour(1_900), writes_per_s: hour(3), write_us: { p99: hour(2_500) } }))
    await page.goto(web)
    deepStrictEqual(await readChart(page, 'Throughput'),
      { scale: ['2,000/s', '1,500/s', '1,000/s', '500/s', '0/s'], times: ['10:00', '10:15', '10:30', '10:45', '11:00'], filled: 1 })
    deepStrictEqual((await page.locator('.chart path').first().getAttribute('d')).match(/M[\d.]+/g), ['M0.0', 'M300.0'])
  },
  async 'a few seconds of a series fill its chart'(page) {
    await call('POST', 'tables', { name: 'metrics', shape: 'series' })
    const begin = (Math.floor(Date.now() / 60_000) - 1) * 60
    const lines = Array.from({ length: 20 }, (_, at) => `room celsius=${at - 5} ${begin + at}`)
    await call('POST', 'tables/metrics:write-lines?precision=s', lines.join('\n'))
    await page.goto(`${web}/#/data?table=metrics`)
    const { scale, times, filled } = await readChart(page, 'room_celsius')
    deepStrictEqual({ scale, filled }, { scale: ['15', '10', '5', '0', '-5'], filled: 1 })
    deepStrictEqual(times.map(label => label.replace(/^\d\d:\d\d/, '')), [':00', ':10', ':20'])
    await page.getByText('in steps of 1 s').waitFor()
    await look(page, 'series')
  },
  async 'the cells of a wide table are shown as text'(page) {
    await call('POST', 'tables', { name: 'wide', shape: 'wide' })
    await call('POST', 'tables/wide/families', { name: 'info' })
    await call('PUT', 'tables/wide/rows/ada?column=info:city&time_us=0', '<b>Uruk</b>')
    await call('PUT', 'tables/wide/rows/ada?column=info:name', 'Ada')
    await page.goto(`${web}/#/data?table=wide`)
    await page.getByText('info:name').waitFor()
    await look(page, 'cells')
    await page.getByLabel('Column', { exact: true }).fill('info:city')
    await page.getByRole('button', { name: 'Show', exact: true }).click()
    await page.getByText('info:name').waitFor({ state: 'detached' })
    await page.getByText('<b>Uruk</b>').waitFor()
  },
  async 'cells are set, incremented, deleted and followed'(page) {
    await call('POST', 'tables', { name: 'edited', shape: 'wide' })
    await call('POST', 'tables/edited/families', { name: 'f' })
    await call('PUT', 'tables/edited/rows/a%0ab?column=f:%ff&time_us=0', 'old')
    await page.goto(`${web}/#/data?table=edited`)
    const cells = page.getByRole('group', { name: 'Cells' })
    const watching = page.waitForResponse(/\/watch/)
    await press(page, 'Follow changes')
    await watching
    await press(page, 'f:\\xff')
    deepStrictEqual(await page.getByLabel('Value', { exact: true }).inputValue(), 'old')
    await page.getByLabel('Value', { exact: true }).fill('<i>new</i>')
    await press(page, 'Save')
    await cells.getByText('<i>new</i>').waitFor()
    await cells.getByText('old').waitFor({ state: 'detached' })
    await page.getByRole('list', { name: 'Changes' }).getByText('f:\\xff').waitFor()
    await page.getByLabel('Column of the cell').fill('f:n')
    await press(page, 'Add')
    await page.getByRole('alert').getByText('64-bit integer').waitFor()
    await page.getByLabel('Value', { exact: true }).fill('-7')
    await press(page, 'Add')
    await page.getByText('The cell is now -7.').waitFor()
    await cells.getByText('-7 as a number').waitFor()
    await look(page, 'cell')
    await act(page, 'Delete column', {}, 'Delete', 'Column deleted.')
    await cells.getByText('f:n').waitFor({ state: 'detached' })
    await cells.getByText('<i>new</i>').waitFor()
    await act(page, 'Delete row', {}, 'Delete', 'Row deleted.')
    await page.getByText('No cells found.').waitFor()
  },
  async 'a high load average is explained, and is not shown as a failure'(page) {
    let load = '9.00 1.00 0.50 9/200 1'
    await alter(page, 'processes', processes => processes.map(each => ({ ...each, load, processors: 2 })))
    await page.goto(web)
    await page.getByText('High load average on the host of m1, s1, s2').waitFor()
    await page.getByRole('group', { name: 'Masters' }).locator('.state.warn', { hasText: '9.0 on 2 CPUs' }).waitFor()
    deepStrictEqual(await page.getByRole('group', { name: 'Masters' }).locator('.bad').count(), 0)
    await look(page, 'load')
    load = '3.90 1.00 0.50 4/200 1'
    await page.reload()
    await page.getByRole('group', { name: 'Masters' }).getByText('3.9 on 2 CPUs').waitFor()
    deepStrictEqual(await page.getByText('High load average').count(), 0)
  },
  async 'JSON is indented token by token, and the editor keeps its bytes'(page) {
    const path = 'tables/demo/rows/json-1'
    const deep = `${'['.repeat(5_000)}${']'.repeat(5_000)}`
    await call('POST', 'tables/demo:write', [['json-1', DOCUMENT], ['json-2', '{"cut":'], ['json-3', deep]].map(([key, value]) => ({ type: 'set', key, value })))
    await page.goto(`${web}/#/data?table=demo&prefix=json`)
    await page.getByRole('cell', { name: '{"cut":', exact: true }).waitFor()
    const listed = page.locator('td .json')
    insist(!(await listed.innerText()).includes('the end'), 'a long value is not folded')
    await press(page.locator('.folded'), 'Show all')
    deepStrictEqual(await listed.innerText(), INDENTED)
    await press(page, 'json-1')
    deepStrictEqual(await page.locator('pre.json').textContent(), INDENTED)
    await look(page, 'json')

    const save = async () => {
      await press(page, 'Save')
      await page.getByLabel('New value').waitFor({ state: 'detached' })
      await settled(page)
      return call('GET', path)
    }
    await press(page, 'Edit')
    deepStrictEqual(await save(), DOCUMENT)
    await press(page, 'Edit')
    await press(page, 'Indent JSON')
    deepStrictEqual(await save(), INDENTED)
    await press(page, 'Load older version')
    await page.getByText('Older version,').waitFor()
    await press(page, 'Edit')
    await act(page, 'Delete row', {}, 'Delete', 'Row deleted')
    await page.getByText('Row not found').waitFor()
    await press(page, 'Create')
    await page.getByLabel('New value').fill('new')
    deepStrictEqual(await save(), 'new')
  },
  async 'a busy range is found and split there'(page) {
    await page.goto(`${web}/#/keys?table=demo`)
    const busiest = page.locator('section', { hasText: 'Hottest ranges now' }).getByRole('button', { name: /demo k20\d/ })
    await busiest.first().click()
    await page.getByRole('button', { name: 'Split here' }).click()
    await page.getByRole('button', { name: 'Check' }).click()
    await page.getByText('will be split at k20').waitFor()
    await look(page, 'split')
    await page.getByRole('button', { name: 'Split', exact: true }).click()
    await page.getByText(/Split into tablets \d+ and \d+/).waitFor()
    const starts = (await get('tablets?table=demo')).map(tablet => tablet.start)
    insist(starts.length === 2 && /^k20\d$/.test(starts[1]), `the tablets begin at ${starts}`)
    clearInterval(heat)
  },
  async 'a row changes on the page, and an old edit changes nothing'(page) {
    await page.goto(`${web}/#/data?table=demo&prefix=seat`)
    await page.getByRole('button', { name: 'Follow changes' }).click()
    await page.getByRole('button', { name: 'seat/<b>1</b>' }).click()
    await page.getByRole('button', { name: 'Edit' }).click()
    await until('the change is there', async () => {
      // The first ones may come before the watch has begun.
      await call('PUT', 'tables/demo/rows/seat/%3Cb%3E1%3C%2Fb%3E', '<i>bob</i>')
      return page.getByLabel('Changes', { exact: true }).getByText('<i>bob</i>').first().isVisible()
    })
    await page.getByLabel('New value').fill('carol')
    await page.getByRole('button', { name: 'Save' }).click()
    await page.getByText('Write conflict').waitFor()
    await look(page, 'data')
    insist(await call('GET', 'tables/demo/rows/seat/%3Cb%3E1%3C%2Fb%3E') === '<i>bob</i>', 'the old edit was written')
    await page.getByRole('button', { name: 'Edit current value' }).click()
    await page.getByLabel('New value').fill('carol')
    await page.getByRole('button', { name: 'Save' }).click()
    await page.getByText('Row saved').waitFor()
  },
  async 'a table is restored'(page) {
    mkdirSync(join(place, 'backups'))
    const target = `file://${join(place, 'backups')}`
    const { job } = JSON.parse(await call('POST', 'backups', { to: target }))
    await until('the backup is done', async () => (await get(`jobs/${job}`)).state === 'done')
    await page.goto(`${web}/#/operations/backups`)
    await page.getByRole('button', { name: /^Restore/ }).click()
    await page.getByRole('button', { name: 'Check' }).click()
    await page.getByText('would accept this').waitFor()
    await look(page, 'restore')
    await page.getByRole('dialog').getByRole('button', { name: 'Restore' }).click()
    await page.getByText('is restoring demo-restored').waitFor()
    await until('the rows are back', async () => {
      const answer = await fetch(`${web}/v1/tables/demo-restored/rows/k200`)
      return answer.ok && await answer.text() === 'value'
    })
  },
  async 'an operator makes a table and a token, and pauses the balancer'(page) {
    const order = async (part, ...how) => {
      await page.goto(`${web}/#/operations/${part}`)
      await act(page, ...how)
    }
    await order('tables', 'New table', { Name: 'visits' }, 'Create', 'Table visits created')
    insist(JSON.parse(await call('GET', 'tables/visits')).shape === 'rows', 'the table is another one')
    await order('access', 'New token', { Name: 'shop', Rights: 'read,write visits' }, 'Create', 'Token shop created')
    insist((await page.getByLabel('Secret', { exact: true }).inputValue()).length > 20, 'there is no secret')
    await look(page, 'secret')
    await page.getByRole('button', { name: 'Done' }).click()
    await act(page, 'Rotate shop', {}, 'Rotate', 'Secret of shop rotated')
    await press(page, 'Done')
    await act(page, 'Revoke shop', {}, 'Revoke', 'Token shop revoked')
    deepStrictEqual(await get('tokens'), [])
    await page.goto(`${web}/#/operations/balancer`)
    await press(page, 'Resume')
    await page.getByText('Balancer resumed').waitFor()
    insist(!(await get('balancer')).paused, 'the balancer is paused')
    await act(page, 'Pause', {}, 'Pause', 'Balancer paused')
    insist((await get('balancer')).paused, 'the balancer runs')
  },
  async 'an operator changes and drops a table, and schedules backups'(page) {
    await page.goto(`${web}/#/operations/tables`)
    await press(page, 'visits')
    await act(page, 'Settings', { 'Split threshold, size': '64MiB' }, 'Save', 'Settings of visits saved')
    deepStrictEqual((await get('tables/visits')).split_bytes, 64 * 2 ** 20)
    await page.getByText('above 64 MiB').waitFor()
    await act(page, 'Drop', { 'Type the table name': 'visits' }, 'Drop table', 'Table visits dropped')
    insist((await get('tables')).every(({ name }) => name !== 'visits'), 'the table still exists')

    await page.goto(`${web}/#/operations/backups`)
    await act(page, 'Back up now', {}, 'Back up', 'started')
    await until('the backup is done', async () => (await get('jobs?running=true')).length === 0)
    await act(page, 'New schedule', { 'Backups to keep': '3' }, 'Schedule', 'Schedule saved')
    deepStrictEqual((await get('backups/schedules')).map(({ keep }) => keep), [3])
    await act(page, /^Remove the schedule/, {}, 'Remove', 'Schedule removed')
    deepStrictEqual(await get('backups/schedules'), [])
    await until('no backup runs', async () => (await get('jobs?running=true')).length === 0)
  },
  async 'an operator moves and merges tablets, and drains a server'(page) {
    const isIdle = async () => (await get('jobs?running=true')).length === 0
    const open = async table => {
      await until('no job runs', isIdle)
      const [tablet] = await get(`tablets?table=${table}`)
      await page.goto(`${web}/#/operations/tablets`)
      await page.getByRole('combobox').selectOption(table)
      await press(page, String(tablet.id))
      await page.getByRole('heading', { name: `Tablet ${tablet.id} of ${table}` }).waitFor()
      return tablet
    }
    await call('POST', 'tables', { name: 'single', replicas: 1 })
    const single = await open('single')
    await act(page, 'Move', {}, 'Move', 'is moving the copy')
    await until('the copy has moved', async () => !(await get(`tablets/${single.id}`)).replicas.includes(single.leader))
    const demo = await open('demo')
    await act(page, 'Transfer leader', {}, 'Transfer', 'is now the leader')
    insist((await get(`tablets/${demo.id}`)).leader !== demo.leader, 'the leader is the same')
    await until('no job runs', isIdle)
    await act(page, 'Merge', {}, 'Merge', 'is merging the tablets')
    await until('the tablets are merged', async () => (await get('tablets?table=demo')).length === 1)
    await call('DELETE', 'tables/single')

    const duty = async () => (await get('servers')).find(({ id }) => id === 1).duty
    await page.goto(`${web}/#/operations/servers`)
    await press(page, 's1')
    await act(page, 'Drain', {}, 'Drain', 'Draining s1')
    deepStrictEqual(await duty(), 'drained')
    await press(page, 'Activate')
    await page.getByText('s1 is active again').waitFor()
    deepStrictEqual(await duty(), 'serves')
  },
  async 'a room shows its messages, members, requests and gaps as text'(page) {
    const fill = (place, label, text) => place.getByLabel(label, { exact: true }).fill(text)
    const send = (place, button, text) => fill(place, 'Message', text).then(() => press(place, button))
    let inject
    await page.routeWebSocket('**/v1/rooms', socket => {
      socket.connectToServer()
      inject = object => socket.send(JSON.stringify(object))
    })
    const other = await page.context().newPage()
    for (const tab of [page, other]) await tab.goto(`${web}/#/rooms?room=chat/a`)
    await press(page, 'Join')
    await page.getByRole('heading', { name: '1 member' }).waitFor()
    await send(page, 'Publish', '{"seat":4}')
    deepStrictEqual(await page.locator('.json').textContent(), '{\n  "seat": 4\n}')
    await fill(other, 'State', '<b>away</b>')
    await press(other, 'Join')
    await page.getByRole('cell', { name: '<b>away</b>' }).waitFor()

    // The member is false, so the list after the gap does not have it.
    inject({ type: 'presence', event: 'joined', room: 'chat/a', member: '0', from: '<i>ann</i>', state: '' })
    inject({ type: 'message', room: 'chat/a', message: 'hello', from: '<i>ann</i>', seq: 1 })
    await page.getByRole('cell', { name: '<i>ann</i>' }).waitFor()
    await page.getByRole('log').getByText('<i>ann</i>').waitFor()
    await look(page, 'rooms-joined')
    inject({ type: 'missed', room: 'chat/a' })
    await page.getByText('Some messages may have been missed.').waitFor()
    await page.getByRole('heading', { name: '2 members' }).waitFor()

    await other.getByLabel('Subscribe to').selectOption('Prefix')
    for (const [label, text] of [['Name', 'chat/'], ['Group', 'workers'], ['State', '']]) await fill(other, label, text)
    await press(other, 'Join')
    await other.getByText('Joined chat/ in the group workers.').waitFor()
    await page.getByRole('heading', { name: '1 member' }).waitFor()
    await fill(page, 'To room', 'chat/b')
    await send(page, 'Request', 'price?')
    await other.getByRole('log').getByText('chat/b').waitFor()
    await press(other, 'Reply')
    await send(other, 'Publish', '<b>12</b>')
    await page.getByRole('log').getByText('<b>12</b>').waitFor()
    await fill(page, 'To room', 'nobody')
    await send(page, 'Request', 'price?')
    await page.getByText('the room has no subscribers').waitFor()
  },
  async 'a statement shows its rows as text, page by page'(page) {
    await page.goto(`${web}/#/sql`)
    await page.getByLabel('Statement').fill("SELECT 9007199254740992 + n AS big, '<b>' || n AS tag FROM generate_series(1, 203) n ORDER BY 1")
    await press(page, 'Run')
    await press(page, 'Next page')
    await page.getByRole('cell', { name: '9007199254741193' }).waitFor()
    await page.getByRole('cell', { name: '<b>201' }).waitFor()
    await look(page, 'sql')
  },
  async 'a search forgives a typo, marks its matches as text, and opens a hit'(page) {
    await makeProducts()
    await page.goto(`${web}/#/data?table=products`)
    await find(page, 'watrproof sho', '1 hit')
    deepStrictEqual(await page.locator('mark').allTextContents(), ['Waterproof', 'shoes'])
    deepStrictEqual(await page.locator('.match').textContent(), 'title 🥾🥾 <b>Waterproof</b> trail shoes')
    await press(page, 'eu/1')
    await page.getByRole('heading', { name: 'eu/1' }).waitFor()
    await look(page, 'search')
    await find(page, 'sandals', '1 hit')
    await page.locator('.match', { hasText: /^title …(long ){8}sandals.{193}…$/ }).waitFor()
    await find(page, '', '27 indexed rows')
    await page.getByRole('heading', { name: 'Rows' }).waitFor()
  },
  async 'facets filter the hits, which come page by page'(page) {
    await page.goto(`${web}/#/data?table=products`)
    await find(page, 'shoes', '26 hits')
    await press(page, 'More hits')
    await page.getByText('More hits').waitFor({ state: 'detached' })
    deepStrictEqual(new Set(await page.locator('.hits .key').allTextContents()).size, 26)
    for (const name of ["O'Neil \\ <i> 1", '9007199254740993 1', 'true 1']) {
      await press(page, name)
      await page.getByRole('button', { name, pressed: true }).waitFor()
      deepStrictEqual(await page.locator('.hits .key').allTextContents(), ['eu/1'])
    }
    await look(page, 'facets')
    await find(page, 'road', '0 hits')
    for (const name of ["O'Neil \\ <i>", '9007199254740993', 'true']) await press(page, name)
    await page.getByText('25 hits').waitFor()
  },
  async 'a search drops a late answer, and shows an error'(page) {
    await page.goto(`${web}/#/data?table=products`)
    // Playwright does not tell when Firefox aborts a request that it holds, so the page holds it.
    await page.evaluate(() => {
      const { fetch } = globalThis
      globalThis.fetch = (path, options) => !options?.body?.includes('road') ? fetch(path, options) : new Promise((_, reject) => {
        globalThis.slow = Object.assign(options.signal, { onabort: () => reject(options.signal.reason) })
      })
    })
    await page.getByLabel('Words').fill('road')
    await until('the search is sent', () => page.evaluate(() => globalThis.slow?.aborted === false))
    await find(page, 'trail', '1 hit')
    insist(await page.evaluate(() => globalThis.slow.aborted), 'the first search still runs')
    await page.getByLabel('Words').fill('x'.repeat(5_000))
    await page.getByRole('alert').getByText('A search has at most').waitFor()
    deepStrictEqual(await page.locator('.match').count(), 0)
    await find(page, 'shoes', '26 hits')
  },
  async 'a search keeps to the key prefix, also for a token that sees no feed'(page) {
    await page.goto(`${web}/#/data?table=products&prefix=\\x65u/`)
    await find(page, 'shoes', '1 hit')
    await refuse(page, 'feeds/*', 404, 'FEED_NOT_FOUND')
    await page.getByLabel('Key prefix').fill('us/')
    await press(page, 'Show')
    await page.getByText('25 hits').waitFor()
  },
  async 'a table without an index has no search box'(page) {
    await page.goto(`${web}/#/data?table=demo`, { waitUntil: 'networkidle' })
    await page.getByRole('button', { name: 'k040' }).waitFor()
    deepStrictEqual(await page.getByRole('search').or(page.getByRole('alert')).count(), 0)
  },
  async 'feeds are listed, and a missing worker or right is no error'(page) {
    await page.goto(`${web}/#/operations/feeds`)
    await page.getByRole('cell', { name: 'products.search' }).waitFor()
    const cells = (await page.locator('td').allTextContents()).join()
    insist(/^products\.search,products,search,live,\d+ s,0$/.test(cells), `the feed is ${cells}`)
    await look(page, 'feeds')
    for (const [status, reason] of [[503, 'NO_WORKER'], [403, 'PERMISSION_DENIED']]) {
      await refuse(page, 'feeds', status, reason)
      await page.reload()
      await page.locator('.quiet', { hasText: 'Cannot ask' }).waitFor()
    }
    await refuse(page, 'tables/products:search', 503, 'NO_WORKER')
    await page.goto(`${web}/#/data?table=products`)
    await page.locator('.quiet', { hasText: 'Refused' }).waitFor()
  },
  async 'transactions are counted, and what they hold is listed'(page) {
    await call('POST', 'transactions', [{ type: 'delete', table: 'demo', key: 'none' }])
    await page.goto(`${web}/#/operations/transactions`)
    await page.getByText('No row locks.').waitFor()
    insist(Number(await page.locator('dd').first().textContent()) > 0, 'no commit is counted')
    // A browser can neither hold a lock nor stall a commit.
    const lock = { table: 'demo', key: '<b>', to: null, mode: 'update', owner: 'a'.repeat(16), age_ms: 2_000, blocked_by: [] }
    const prepared = [{ table: 'demo', tablet: 3, key: 'k', changes: 1, age_ms: 61_000, home_table: 'products', home_tablet: 7 }]
    const waiters = [{ ...lock, to: '', owner: 'b'.repeat(16), blocked_by: [lock.owner] }]
    const counts = { ...(await get('transactions')).counts, locks: 200 }
    await page.route('**/v1/transactions', route => route.fulfill({ json: { counts, prepared, locks: [lock], waiters, unreachable: [2] } }))
    await page.reload()
    for (const text of ['tablet 7 of products', '<b> to (end)', 'oldest 1 of 200', 'No answer from s2']) await page.getByText(text).waitFor()
    await page.locator('.warn', { hasText: '61 s' }).waitFor()
    await look(page, 'transactions')
    await page.getByRole('link', { name: 'rows wait for a transaction' }).click()
    await page.getByRole('heading', { name: 'Rows wait for a transaction' }).waitFor()
  },
  async 'a log shows its messages, and takes one'(page) {
    await page.goto(`${web}/#/data?table=shop`)
    await page.getByRole('cell', { name: 'order 12' }).waitFor()
    await page.getByLabel('Message', { exact: true }).fill('order 13')
    await page.getByRole('button', { name: 'Append' }).click()
    await page.getByRole('cell', { name: 'order 13' }).waitFor()
    await look(page, 'log')
  },
  async 'a list of typed rows keeps all digits'(page) {
    await page.goto(`${web}/#/data?table=products&prefix=eu/&view=raw`)
    await page.getByRole('table', { name: 'Rows' }).getByText('"lot": 9007199254740993').waitFor()
  },
  async 'a new bucket takes files, and replaces them only on request'(page) {
    await page.goto(`${web}/#/operations/tables`)
    await press(page, 'New table')
    await page.getByLabel('Name', { exact: true }).fill('media')
    await page.getByLabel('Shape').selectOption('files')
    await press(page, 'Check')
    await press(page, 'Create')
    await page.getByText('Table media created').waitFor()
    await refuse(page, 'tables/media/files?folders*', 403, 'PERMISSION_DENIED')
    await page.goto(`${web}/#/data?table=media`)
    await page.getByText('Cannot ask').waitFor()
    await page.getByLabel('Path prefix').fill('site/')
    await press(page, 'Show')
    await page.getByText('No files found').waitFor()
    await page.getByLabel('Add files').setInputFiles(SCRIPTED)
    await page.getByText('4 of 4 files uploaded').waitFor()
    await page.getByLabel('Add files').setInputFiles({ ...SCRIPTED[0], buffer: Buffer.alloc(3_000_000) })
    await page.getByText('The file exists').waitFor()
    await page.getByLabel('Replace existing').check()
    await page.getByLabel('Add files').setInputFiles(SCRIPTED[0])
    await page.getByText('1 of 1 file uploaded').waitFor()
    await page.route('**/files/-?path=*slow', () => {})
    await page.getByLabel('Add files').setInputFiles({ ...SCRIPTED[0], name: 'slow' })
    await press(page, 'logo.svg')
    await page.getByAltText('Preview').evaluate(image => image.decode())
    await look(page, 'upload')
    await press(page, 'Cancel')
    await page.getByRole('progressbar').waitFor({ state: 'detached' })
  },
  async 'folders have pages, and a file is downloaded and deleted'(page) {
    const names = [...Array(50).keys(), 'é #?+%.txt']
    await Promise.all(names.map(name => call('PUT', `tables/media/files/-?path=../${encodeURIComponent(name)}`, 'text')))
    await page.goto(`${web}/#/data?table=media`)
    await page.getByRole('link', { name: '../' }).click()
    await press(page, 'Next page')
    await press(page, names[50])
    const [download] = await Promise.all([page.waitForEvent('download'), page.getByRole('link', { name: 'Download' }).click()])
    deepStrictEqual(readFileSync(await download.path(), 'utf8'), 'text')
    await look(page, 'files')
    await act(page, 'Delete file', {}, 'Delete', 'File deleted')
    deepStrictEqual(await get('tables/media/files?prefix=../é'), { next: null })
    await page.getByRole('link', { name: 'media' }).click()
    await page.getByRole('link', { name: 'site/' }).waitFor()
  },
  async 'an uploaded file runs no script and makes no request'(page) {
    const seen = []
    const proxy = await recordRequests(seen)
    await page.goto(`${proxy}/#/data?table=media&prefix=site/`)
    await press(page, 'page.html')
    await page.getByRole('heading', { name: 'site/page.html' }).waitFor()
    await press(page, 'logo.svg')
    await page.getByAltText('Preview').evaluate(image => image.decode())
    await Promise.all([page.waitForEvent('download'), page.evaluate(() => location.assign('/v1/tables/media/files/site/page.html'))])
    for (const path of ['v1/tables/media/files/site/logo.svg', 'trusting']) {
      await page.goto(`${proxy}/${path}`, { waitUntil: 'networkidle' })
      insist(!await page.evaluate(() => globalThis.ran), `a script ran in ${path}`)
    }
    insist(SCRIPTED.every(({ name }) => seen.includes(`/v1/tables/media/files/site/${name}`)) && !seen.includes('/ran'), `requests: ${seen}`)
  },
  async 'axe finds nothing on the other pages'(page) {
    for (const name of ['rooms', 'operations', 'operations/tables', 'operations/tablets', 'operations/usage', 'operations/locks', 'operations/watches', 'operations/servers', 'operations/balancer', 'operations/access', 'runbook']) {
      await page.goto(`${web}/#/${name}`)
      await page.locator('main h1, main h2').first().waitFor()
      await page.waitForLoadState('networkidle')
      await look(page, name.replace('/', '-'))
    }
  },
  async 'the keyboard leads past the links, and stays on the page'(page) {
    await page.goto(`${web}/#/rooms`)
    await page.getByText('Skip to content').focus()
    await page.keyboard.press('Enter')
    insist(await page.evaluate(() => document.activeElement.id === 'page' && location.hash === '#/rooms'), 'another page is open')
  },
  async 'a row of a long list and its changes are in sight'(page) {
    const isSeen = async thing => {
      const box = await thing.boundingBox()
      return box !== null && box.y >= 0 && box.y + box.height <= page.viewportSize().height
    }
    await page.goto(`${web}/#/data?table=demo`)
    await page.getByRole('button', { name: 'k040' }).click()
    await until('the row is in sight', () => isSeen(page.getByRole('heading', { name: 'k040' })))
    await page.getByRole('button', { name: 'Follow changes' }).click()
    await until('its changes are in sight', () => isSeen(page.getByRole('heading', { name: 'Changes' })))
    await press(page, 'Next page')
    await page.getByRole('button', { name: 'k090' }).waitFor()
  },
  ...dataSteps({ address: () => web, alter, call, refuse }),
  ...trustSteps({ address: () => web, act, alter, refuse }),
  async 'the page of the manual follows a table and a room'(page) {
    await page.goto(origin)
    await page.getByText('set seat/4 ann').waitFor()
    await page.locator('#text').fill('hello')
    // The room is joined when the first message comes back.
    await until('the room is heard', async () => {
      await page.getByRole('button', { name: 'Say' }).click()
      return page.getByText('lobby: hello').first().isVisible()
    })
  },
  async "a session plays media, is out of an application's reach, and ends in all tabs"(page) {
    await using cluster = await startCluster('closed', '--http-origins', origin, '--auth', 'required')
    const { url: closed, token, api } = cluster
    const song = `${closed}/v1/tables/media/files/song.flac`
    await api.post('tables', { name: 'media', shape: 'files' })
    await fetch(song, { method: 'PUT', headers: { authorization: `Bearer ${token}`, 'content-type': 'audio/flac' }, body: SILENCE })
    const other = await page.context().newPage()
    await page.goto(closed)
    await page.getByLabel('Access token').fill(token)
    await press(page, 'Sign in')
    await page.getByRole('button', { name: 'Sign out' }).waitFor()
    await other.goto(song)
    await until('the song loads', () => other.evaluate(() => document.querySelector('video').duration === 1))
    await other.goto(origin)
    deepStrictEqual(await other.evaluate(async url => (await fetch(url, { credentials: 'include' })).status, song), 401)
    await page.goto(`${closed}/#/sql`)
    await page.getByLabel('Statement').fill("SELECT 'private'")
    await press(page, 'Run')
    await other.goto(closed)
    await press(other, 'Sign out')
    for (const tab of [page, other]) await tab.getByLabel('Access token').waitFor()
    deepStrictEqual(await page.context().cookies(), [])
    deepStrictEqual(await page.evaluate(() => localStorage.length + sessionStorage.length), 0)
  },
}

async function testSteps(browser) {
  const manual = readFileSync('docs/http.md', 'utf8').match(/```html\n(.*?)```/s)[1]
  origin = await servePage(() => manual.replace('http://127.0.0.1:7480', web))
  await using cluster = await startCluster('data', '--servers', '2', '--http-origins', origin, '--auth', 'optional')
  web = cluster.url

  // Its jobs would compete with those of the test.
  await call('POST', 'balancer:pause')
  await call('POST', 'tables', { name: 'demo' })
  const rows = Array.from({ length: 300 }, (_, number) => ({ type: 'set', key: `k${String(number).padStart(3, '0')}`, value: 'value' }))
  await call('POST', 'tables/demo:write', [...rows, { type: 'set', key: 'seat/4', value: 'ann' }, { type: 'set', key: 'seat/<b>1</b>', value: 'ann' }])
  await call('POST', 'tables', { name: 'shop', shape: 'log' })
  await call('POST', 'tables/shop:append?topic=paid', 'order 12')
  makeHeat()
  // The overview would show the load only after its next refresh.
  await until('the cluster has seen its load', async () => (await get('heat/history?by_minute=true')).reads_per_s.findLast(rate => rate !== null) >= 10)

  const screens = [{ colorScheme: 'light', viewport: { width: 1280, height: 800 } }, { colorScheme: 'dark', viewport: { width: 380, height: 780 } }]
  for (const [at, [name, step]] of Object.entries(steps).entries()) {
    if (!isSelected(name)) continue
    // Every step is done on one of the screens, in turn.
    const context = await browser.newContext(screens[at % 2])
    await onPage(context, name, step)
    await context.close()
  }
}

let verdict = 'ok'
try {
  const browser = await launch()
  // Both wait for much of their time, and share no cluster.
  await together(() => testSteps(browser), () => testControls(browser))
} catch (error) {
  verdict = error.message
  process.exitCode = 1
}
for (const end of ends.reverse()) await end()
// It comes after the logs of the clusters, so that the end of the output names what has failed.
console.log(`console-check: ${verdict}`)
