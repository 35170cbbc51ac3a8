// What the tests of the console share: a browser, clusters, and ways to wait and to look.

import { spawn } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { isFirefox, launchBrowser } from './browsers.mjs'

const [ebla, executablePath, pattern = ''] = process.argv.slice(2)
const { CONSOLE_PICTURES: pictures, NODE_PROJECT: project } = process.env
const library = createRequire(`${project}/`)
const axe = readFileSync(library.resolve('axe-core/axe.min.js'), 'utf8')

/** How long a page may take on a busy machine. */
const PATIENCE_MS = 40_000

/** Whether the command line asks for this step or control. */
export const isSelected = name => new RegExp(pattern).test(name)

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

/**
 * Runs these functions at the same time. It fails only after all have ended, so that none outlives the clusters.
 * Firefox needs more CPU time for each page, so there they run in turn.
 */
export async function together(...works) {
  if (isFirefox(executablePath)) return void await Array.fromAsync(works, work => work())
  const failures = (await Promise.allSettled(works.map(work => work()))).filter(({ status }) => status === 'rejected')
  insist(failures.length === 0, failures.map(({ reason }) => reason.message).join('\n\n'))
}

/** Starts a process of `ebla` with a data directory of its own. It runs until `stop`, or until the tests end. */
export function startProcess(role, directory, flags, env = {}) {
  const child = spawn(ebla, [role, '--data-dir', join(place, directory), '--listen', '127.0.0.1:0', ...flags], { stdio: ['ignore', 'pipe', 'pipe'], env: { ...process.env, ...env } })
  let [told, log] = ['', '']
  child.stdout.on('data', text => (told += text))
  child.stderr.on('data', text => (log = (log + text).slice(-20_000)))
  const ended = new Promise(done => child.on('exit', done))
  const stop = () => (child.kill(), ended)
  ends.push(() => stop().then(() => process.exitCode && console.error(`${directory}:\n${log}`)))
  /** Waits until `find` gives something for the standard output and the log. It fails if the process has ended. */
  const says = (what, find) => until(what, () => (insist(child.exitCode === null, log), find(told, log)))
  return { says, stop }
}

/** Starts a cluster. Gives the address of its console, that of its master, and with `--auth required` the token of its admin. */
export async function startCluster(directory, ...flags) {
  const { says, stop } = startProcess('dev', directory, ['--http', '127.0.0.1:0', ...flags])
  const url = await says('the cluster has a console', (_, log) => log.match(/HTTP at (\S+)\n/)?.[1])
  const master = await says('the cluster is ready', told => told.match(/ready endpoints=(\S+)\n/)?.[1])
  const token = flags.includes('required') ? readFileSync(join(place, directory, 'admin.token'), 'utf8').trim() : undefined
  return { url, master, token, api: apiOf(() => url, token), [Symbol.asyncDispose]: stop }
}

/** Waits until no part of the page is being read. Such a part is dimmed, and may be drawn again. */
export const settled = page => until('the page has been read', async () => await page.locator('[aria-busy]:not(dialog)').count() === 0)

export async function look(page, name) {
  await settled(page)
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

/** Replaces the text of an input. In Firefox, Playwright's `fill` alone appends to a number input. */
export const enter = (input, text) => input.clear().then(() => input.fill(text))

/** Runs in a page. Lets a second click follow the next one, at the same point. */
function clickAgain() {
  addEventListener('click', ({ clientX, clientY }) => setTimeout(() => {
    const target = document.elementFromPoint(clientX, clientY)
    for (const type of ['click', 'dblclick']) target.dispatchEvent(new MouseEvent(type, { bubbles: true, cancelable: true, detail: 2, clientX, clientY }))
  }, 40), { once: true, capture: true })
}

/** Playwright sends each click to Firefox as an action chain of its own, and Firefox counts clicks only within one. */
export async function doubleClick(locator) {
  if (!isFirefox(executablePath)) return locator.dblclick({ delay: 20 })
  await locator.page().evaluate(clickAgain)
  await locator.click()
}

export async function launch() {
  const browser = await launchBrowser(library, executablePath)
  ends.push(() => browser.close())
  return browser
}

/** Gives a list to which the uncaught errors of a page are added. */
async function uncaughtOf(page) {
  const errors = []
  if (!isFirefox(executablePath)) {
    page.on('pageerror', error => errors.push(error.message))
    return errors
  }
  // In Firefox, that event also has the rejections that the page has handled, and the requests that its policy has blocked.
  await page.exposeFunction('noteUncaught', message => errors.push(message))
  await page.addInitScript(() => {
    const note = event => setTimeout(() => event.defaultPrevented || globalThis.noteUncaught(event.message ?? String(event.reason)))
    for (const type of ['error', 'unhandledrejection']) addEventListener(type, note)
  })
  return errors
}

/** Runs a step on a new page. A failure tells what the page says. */
export async function onPage(context, name, step) {
  context.setDefaultTimeout(PATIENCE_MS)
  const [start, page] = [Date.now(), await context.newPage()]
  const errors = await uncaughtOf(page)
  try {
    await step(page)
    insist(errors.length === 0, errors.join('; '))
  } catch (error) {
    const text = await page.locator('body').innerText().catch(() => '')
    throw new Error(`${name}: ${error.message}\nThe page says:\n${text.slice(0, 2_000)}\n…\n${text.slice(2_000).slice(-1_000)}`)
  }
  await page.close()
  console.log(`${name} ... ok, ${Date.now() - start} ms`)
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
