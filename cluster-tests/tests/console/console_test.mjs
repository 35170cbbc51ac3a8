// Drives the console in a browser against `ebla dev`: finds keys that are busy, splits their tablet there, sees a row
// change, keeps the change of another client, and restores a table. axe looks at every page. The page of docs/http.md
// runs, too.
//
//     console_test.mjs EBLA CHROMIUM      with its libraries in $NODE_PROJECT
//
// With CONSOLE_PICTURES=DIRECTORY it leaves pictures of the pages there.

import { spawn } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const [ebla, executablePath] = process.argv.slice(2)
const { CONSOLE_PICTURES: pictures, NODE_PROJECT: project } = process.env
const library = createRequire(`${project}/`)
const { chromium } = library('playwright-core')
const axe = readFileSync(library.resolve('axe-core/axe.min.js'), 'utf8')

/** How long a page may take on a busy machine. */
const PATIENCE_MS = 15_000

/** Without these, the browser would talk to its makers. */
const QUIET = ['--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking', '--disable-component-update', '--disable-sync']

const place = mkdtempSync(join(tmpdir(), 'ebla-console-'))
const ends = [() => rmSync(place, { recursive: true, force: true })]

function insist(isTrue, what) {
  if (!isTrue) throw new Error(what)
}

async function until(what, look) {
  const end = Date.now() + PATIENCE_MS
  for (;;) {
    const found = await look()
    if (found) return found
    insist(Date.now() < end, `not within ${PATIENCE_MS} ms: ${what}`)
    await new Promise(done => setTimeout(done, 100))
  }
}

/** Serves the page of the manual from a place of its own. */
async function servePage(text) {
  const server = createServer((_, response) => response.setHeader('content-type', 'text/html').end(text()))
  await new Promise(done => server.listen(0, '127.0.0.1', done))
  ends.push(() => server.close())
  return `http://127.0.0.1:${server.address().port}`
}

/** Starts a cluster, and gives the address of its console. */
async function startCluster(origin) {
  const flags = ['--servers', '1', '--data-dir', join(place, 'data'), '--listen', '127.0.0.1:0', '--http', '127.0.0.1:0', '--http-origins', origin]
  const server = spawn(ebla, ['dev', ...flags], { stdio: ['ignore', 'pipe', 'pipe'] })
  let [told, log] = ['', '']
  server.stdout.on('data', text => (told += text))
  server.stderr.on('data', text => (log = (log + text).slice(-20_000)))
  const ended = new Promise(done => server.on('exit', done))
  ends.push(async () => {
    server.kill()
    await ended
    if (process.exitCode) console.error(log)
  })
  return until('the cluster is ready', () => {
    insist(server.exitCode === null, log)
    return told.includes('ready ') && log.match(/HTTP at (\S+)\n/)?.[1]
  })
}

let web

async function call(method, path, body) {
  const response = await fetch(`${web}/v1/${path}`, { method, body: typeof body === 'object' ? JSON.stringify(body) : body })
  const text = await response.text()
  insist(response.ok, `${method} ${path}: ${response.status} ${text}`)
  return text
}

const get = async path => JSON.parse(await call('GET', path))

/** Reads ten keys again and again, until the test ends. */
function makeHeat() {
  const turn = setInterval(() => {
    for (let key = 200; key < 210; key++) fetch(`${web}/v1/tables/demo/rows/k${key}`).then(answer => answer.arrayBuffer(), () => {})
  }, 100)
  ends.push(() => clearInterval(turn))
}

async function look(page, name) {
  if (pictures) {
    mkdirSync(pictures, { recursive: true })
    await page.screenshot({ path: join(pictures, `${name}.png`), fullPage: true })
  }
  await page.evaluate(axe)
  const faults = await page.evaluate(async () => (await globalThis.axe.run()).violations.map(({ id, nodes }) => `${id}: ${nodes[0].target}`))
  insist(faults.length === 0, `axe finds on ${name}: ${faults.join('; ')}`)
  insist(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is wider than the screen`)
}

const steps = {
  async 'the overview says how the cluster is and where its load is'(page) {
    await page.goto(web)
    await page.getByRole('heading', { name: /tablet.* serve/ }).waitFor()
    await page.getByText('requests a second now').waitFor()
    await look(page, 'overview')
  },
  async 'a busy range is found and split there'(page) {
    await page.goto(`${web}/#/keys?table=demo`)
    const busiest = page.locator('section', { hasText: 'Busiest ranges now' }).getByRole('button', { name: /demo k20\d/ })
    await busiest.first().click()
    await page.getByRole('button', { name: 'Split here' }).click()
    await page.getByRole('button', { name: 'Check' }).click()
    await page.getByText('It would be cut at k20').waitFor()
    await look(page, 'split')
    await page.getByRole('button', { name: 'Split', exact: true }).click()
    await page.getByText(/Tablets \d+ and \d+ serve now/).waitFor()
    const starts = (await get('tablets?table=demo')).map(tablet => tablet.start)
    insist(starts.length === 2 && /^k20\d$/.test(starts[1]), `the tablets begin at ${starts}`)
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
    await page.getByText('Another client was faster').waitFor()
    await look(page, 'data')
    insist(await call('GET', 'tables/demo/rows/seat/%3Cb%3E1%3C%2Fb%3E') === '<i>bob</i>', 'the old edit was written')
    await page.getByRole('button', { name: 'Edit theirs' }).click()
    await page.getByLabel('New value').fill('carol')
    await page.getByRole('button', { name: 'Save' }).click()
    await page.getByText('The row is written').waitFor()
  },
  async 'a table is restored'(page) {
    mkdirSync(join(place, 'backups'))
    const target = `file://${join(place, 'backups')}`
    const { job } = JSON.parse(await call('POST', 'backups', { to: target }))
    await until('the backup is done', async () => (await get(`jobs/${job}`)).state === 'done')
    await page.goto(`${web}/#/operations/backups`)
    await page.getByRole('button', { name: /^Restore/ }).click()
    await page.getByRole('button', { name: 'Check' }).click()
    await page.getByText('would become the table demo-restored').waitFor()
    await look(page, 'restore')
    await page.getByRole('dialog').getByRole('button', { name: 'Restore' }).click()
    await page.getByText('restores demo-restored').waitFor()
    await until('the rows are back', async () => {
      const answer = await fetch(`${web}/v1/tables/demo-restored/rows/k200`)
      return answer.ok && await answer.text() === 'value'
    })
  },
  async 'an operator makes a table and a token, and pauses the balancer'(page) {
    const order = async (part, button, fields, verb, done) => {
      await page.goto(`${web}/#/operations/${part}`)
      await page.getByRole('button', { name: button }).click()
      const dialog = page.getByRole('dialog')
      for (const [name, value] of Object.entries(fields)) await dialog.getByLabel(name).fill(value)
      await dialog.getByRole('button', { name: 'Check' }).click()
      await dialog.getByRole('button', { name: verb, exact: true }).click()
      await page.locator('.note', { hasText: done }).waitFor()
    }
    await order('tables', 'New table', { Name: 'visits' }, 'Create', 'The table visits is there')
    insist(JSON.parse(await call('GET', 'tables/visits')).shape === 'rows', 'the table is another one')
    await order('access', 'New token', { 'Who or what': 'shop', Rights: 'read,write visits' }, 'Create', 'The token shop is there')
    insist((await page.getByLabel('Secret', { exact: true }).inputValue()).length > 20, 'there is no secret')
    await look(page, 'secret')
    await page.getByRole('button', { name: 'I have it' }).click()
    await order('balancer', 'Pause', {}, 'Pause', 'The balancer is paused')
    insist((await get('balancer')).paused, 'the balancer runs')
    await call('POST', 'balancer:resume')
  },
  async 'a log shows its messages, and takes one'(page) {
    await page.goto(`${web}/#/data?table=shop`)
    await page.getByRole('cell', { name: 'order 12' }).waitFor()
    await page.getByLabel('Message', { exact: true }).fill('order 13')
    await page.getByRole('button', { name: 'Append' }).click()
    await page.getByRole('cell', { name: 'order 13' }).waitFor()
    await look(page, 'log')
  },
  async 'axe finds nothing on the other pages'(page) {
    for (const name of ['rooms', 'operations', 'operations/tables', 'operations/tablets', 'operations/servers', 'operations/balancer', 'operations/access', 'runbook']) {
      await page.goto(`${web}/#/${name}`)
      await page.locator('main h1, main h2').first().waitFor()
      await page.waitForLoadState('networkidle')
      await look(page, name.replace('/', '-'))
    }
  },
  async 'the keyboard leads past the links, and stays on the page'(page) {
    await page.goto(`${web}/#/rooms`)
    await page.getByText('Skip to the page').focus()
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
  },
}

async function theManual(browser, origin) {
  const page = await browser.newPage()
  page.setDefaultTimeout(PATIENCE_MS)
  await page.goto(origin)
  await page.getByText('set seat/4 ann').waitFor()
  await page.locator('#text').fill('hello')
  // The room is joined when the first message comes back.
  await until('the room is heard', async () => {
    await page.getByRole('button', { name: 'Say' }).click()
    return page.getByText('lobby: hello').first().isVisible()
  })
}

async function run() {
  const manual = readFileSync('docs/http.md', 'utf8').match(/```html\n(.*?)```/s)[1]
  const origin = await servePage(() => manual.replace('http://127.0.0.1:7480', web))
  web = await startCluster(origin)
  const browser = await chromium.launch({ executablePath, args: QUIET })
  ends.push(() => browser.close())

  await call('POST', 'tables', { name: 'demo' })
  const rows = Array.from({ length: 300 }, (_, number) => ({ type: 'set', key: `k${String(number).padStart(3, '0')}`, value: 'value' }))
  await call('POST', 'tables/demo:write', [...rows, { type: 'set', key: 'seat/4', value: 'ann' }, { type: 'set', key: 'seat/<b>1</b>', value: 'ann' }])
  await call('POST', 'tables', { name: 'shop', shape: 'log' })
  await call('POST', 'tables/shop:append?topic=paid', 'order 12')
  makeHeat()
  // The overview asks for it only every 15 seconds.
  await until('the cluster has seen its load', async () => (await get('heat/history?by_minute=true')).reads_per_s.findLast(rate => rate !== null) >= 10)

  const screens = [{ colorScheme: 'light', viewport: { width: 1280, height: 800 } }, { colorScheme: 'dark', viewport: { width: 380, height: 780 } }]
  for (const [name, step] of Object.entries(steps)) {
    // Every step is done on one of the screens, in turn.
    const context = await browser.newContext(screens[Object.keys(steps).indexOf(name) % 2])
    const page = await context.newPage()
    page.setDefaultTimeout(PATIENCE_MS)
    const errors = []
    page.on('pageerror', error => errors.push(error.message))
    try {
      await step(page)
      insist(errors.length === 0, errors.join('; '))
    } catch (error) {
      const text = await page.locator('body').innerText().catch(() => '')
      throw new Error(`${name}: ${error.message}\nThe page says:\n${text.slice(0, 3_000)}`)
    }
    await context.close()
  }
  await theManual(browser, origin)
}

try {
  await run()
  console.log('console-check: ok')
} catch (error) {
  console.error(`console-check: ${error.message}`)
  process.exitCode = 1
}
for (const end of ends.reverse()) await end()
