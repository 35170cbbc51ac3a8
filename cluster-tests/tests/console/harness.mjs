// What the tests of the console share: a browser, clusters, and ways to wait and to look.

import { spawn } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

export const [ebla, executablePath] = process.argv.slice(2)
const { CONSOLE_PICTURES: pictures, NODE_PROJECT: project } = process.env
const library = createRequire(`${project}/`)
const { chromium } = library('playwright-core')
const axe = readFileSync(library.resolve('axe-core/axe.min.js'), 'utf8')

/** How long a page may take on a busy machine. */
export const PATIENCE_MS = 15_000

/** Without these, the browser would talk to its makers. */
const QUIET = ['--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking', '--disable-component-update', '--disable-sync']

export const place = mkdtempSync(join(tmpdir(), 'ebla-console-'))
export const ends = [() => rmSync(place, { recursive: true, force: true })]

export function insist(isTrue, what) {
  if (!isTrue) throw new Error(what)
}

export async function until(what, look) {
  const end = Date.now() + PATIENCE_MS
  for (;;) {
    const found = await look()
    if (found) return found
    insist(Date.now() < end, `not within ${PATIENCE_MS} ms: ${what}`)
    await new Promise(done => setTimeout(done, 100))
  }
}

/** Starts a cluster, and gives the address of its console. */
export async function startCluster(directory, ...more) {
  const flags = ['--data-dir', join(place, directory), '--listen', '127.0.0.1:0', '--http', '127.0.0.1:0']
  const server = spawn(ebla, ['dev', ...flags, ...more], { stdio: ['ignore', 'pipe', 'pipe'] })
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

export async function look(page, name) {
  if (pictures) {
    mkdirSync(pictures, { recursive: true })
    await page.screenshot({ path: join(pictures, `${name}.png`), fullPage: true })
  }
  await page.evaluate(axe)
  const faults = await page.evaluate(async () => (await globalThis.axe.run()).violations.map(({ id, nodes }) => `${id}: ${nodes[0].target}`))
  insist(faults.length === 0, `axe finds on ${name}: ${faults.join('; ')}`)
  insist(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is wider than the screen`)
}

/**
 * @param {import('playwright-core').Page | import('playwright-core').Locator} place
 * @param {string | RegExp} name The whole name of a button there.
 * @returns {Promise<void>}
 */
export const press = (place, name) => place.getByRole('button', { name, exact: true }).click()

export async function launch() {
  const browser = await chromium.launch({ executablePath, args: QUIET })
  ends.push(() => browser.close())
  return browser
}

/** Runs a step on a new page. A failure tells what the page says. */
export async function onPage(context, name, step) {
  const page = await context.newPage()
  page.setDefaultTimeout(PATIENCE_MS)
  const errors = []
  page.on('pageerror', error => errors.push(error.message))
  try {
    await step(page)
    insist(errors.length === 0, errors.join('; '))
  } catch (error) {
    const text = await page.locator('body').innerText().catch(() => '')
    throw new Error(`${name}: ${error.message}\nThe page says:\n${text.slice(0, 2_000)}\n…\n${text.slice(2_000).slice(-1_000)}`)
  }
  await page.close()
}

/** Calls of the HTTP API of a cluster. They fail unless the status is success. */
export function apiOf(address, token) {
  const headers = token ? { authorization: `Bearer ${token}` } : {}
  async function call(method, path, body) {
    const response = await fetch(`${address()}/v1/${path}`, { method, headers, body: typeof body === 'object' ? JSON.stringify(body) : body })
    const text = await response.text()
    insist(response.ok, `${method} ${path}: ${response.status} ${text}`)
    return text
  }
  const post = async (path, body) => JSON.parse(await call('POST', path, body))
  const socketTo = path => new WebSocket(`${address().replace('http', 'ws')}/v1/${path}`, { headers })
  return { call, post, socketTo, get: async path => JSON.parse(await call('GET', path)), sql: async sql => (await post('sql', { sql })).rows }
}
