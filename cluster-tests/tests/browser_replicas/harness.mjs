// The surroundings of the tests: a web server for the source tree, browsers, a cluster, and links that can be cut.

import { spawn } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import * as http from 'node:http'
import { createRequire } from 'node:module'
import * as net from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { equal, eventually, PATIENCE_MS } from './expect.mjs'

const { EBLA_BIN = '', CHROMIUM, NODE_PROJECT } = process.env
export const library = createRequire(`${NODE_PROJECT}/`)
/** @type {typeof import('playwright-core')} */
const { chromium } = library('playwright-core')

export const MODULE = '/layers/replica/js/replica.js'

/** The errors that no page has caught. @type {Error[]} */
export const uncaught = []

const directory = mkdtempSync(join(tmpdir(), 'ebla-replicas-'))
/** @type {(() => unknown)[]} */
const cleanups = [() => rmSync(directory, { recursive: true, force: true, maxRetries: 5 })]

export async function cleanUp() {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup()
}

async function listen(server) {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return `http://127.0.0.1:${server.address().port}`
}

/** Serves the source tree, with `site.ebla` in place of the address in the example. */
export const site = { url: '', ebla: '', up: true }
site.url = await listen(
  http.createServer(async (request, response) => {
    if (!site.up) return response.destroy()
    const path = new URL(request.url ?? '', site.url).pathname.replace(/\/$/, '/index.html')
    const text = await readFile(`.${path}`, 'utf8').catch(() => '')
    response.setHeader('content-type', path.endsWith('js') ? 'text/javascript' : 'text/html')
    response.end(text.replaceAll('http://127.0.0.1:7480', site.ebla))
  }),
)

/** Forwards to each of `targets` while it is up. */
export async function link(targets) {
  const sockets = new Set()
  let up = true
  const forward = target =>
    net.createServer({ noDelay: true }, near => {
      if (!up) return near.destroy()
      const far = net.connect({ host: '127.0.0.1', port: Number(new URL(target).port), noDelay: true })
      for (const [from, to] of [[near, far], [far, near]]) {
        from.on('error', () => to.destroy()).pipe(to)
        sockets.add(from)
      }
    })
  return {
    urls: await Promise.all(targets.map(target => listen(forward(target)))),
    cut() {
      up = false
      for (const socket of sockets) socket.destroy()
    },
    mend() {
      up = true
    },
  }
}

/** Starts Chromium on a profile that lasts until the end of the run. */
export async function launch(profile) {
  const context = await chromium.launchPersistentContext(join(directory, profile), { executablePath: CHROMIUM, args: ['--disable-gpu'] })
  context.setDefaultTimeout(PATIENCE_MS)
  context.on('weberror', event => uncaught.push(event.error()))
  cleanups.push(() => context.close())
  return {
    async tab(path = '/') {
      const page = await context.newPage()
      await page.goto(site.url + path)
      return page
    },
    closeTabs: () => Promise.all(context.pages().slice(1).map(page => page.close())),
    async kill() {
      const session = await context.browser()?.newBrowserCDPSession()
      const main = (await session?.send('SystemInfo.getProcessInfo'))?.processInfo.find(({ type }) => type === 'browser')
      if (!main) throw new Error('the browser has no process')
      const closed = context.waitForEvent('close')
      process.kill(-main.id, 'SIGKILL')
      await closed
    },
  }
}

/** Sends a command of the DevTools protocol. */
export const devTools = async (page, method, fields) => (await page.context().newCDPSession(page)).send(method, fields)

/** Lets Node.js call the methods of an object in a page. @returns {any} */
function remote(handle) {
  async function call(method, ...args) {
    const { value, error } = await handle.evaluate(
      (object, [method, args]) =>
        Promise.resolve(object[method](...args)).then(
          value => ({ value }),
          ({ reason, message }) => ({ error: { reason, message } }),
        ),
      [method, args],
    )
    if (error) throw Object.assign(new Error(error.message), error)
    return value
  }
  const fields = { handle }
  return new Proxy(fields, { get: (_, name) => (name in fields || name === 'then' ? fields[name] : call.bind(null, name)) })
}

/** Imports a file of this directory into a page. */
export const importIn = async (page, file) => remote(await page.evaluateHandle(`import('/cluster-tests/tests/browser_replicas/${file}')`))

export async function openIn(page, options) {
  return remote(await page.evaluateHandle(async ([path, options]) => (await import(path)).open({ table: 'todos', ...options }), [MODULE, options]))
}

/** Reserves a TCP port below the ephemeral ones. A UDP socket holds the number, as in Rust's `FreePort`. */
function freeAddress() {
  return eventually(async () => {
    const port = randomInt(10_240, 32_000)
    const reservation = createSocket('udp4')
    cleanups.push(() => reservation.close())
    await once(reservation.bind(port, '127.0.0.1'), 'listening')
    const probe = net.createServer()
    await once(probe.listen(port, '127.0.0.1'), 'listening')
    await once(probe.close(), 'close')
    return `127.0.0.1:${port}`
  })
}

async function startProcess(role, address, ...flags) {
  const web = await freeAddress()
  flags.push('--listen', address, '--data-dir', join(directory, address), '--http', web, '--http-origins', site.url)
  const child = spawn(EBLA_BIN, [role, ...flags], { stdio: ['ignore', 'ignore', 'pipe'] })
  const exited = once(child, 'exit')
  let log = ''
  child.stderr.on('data', text => {
    log = (log + text).slice(-2000)
  })
  const kill = () => child.kill('SIGKILL') && exited
  cleanups.push(kill, () => process.exitCode && console.error(`${role} ${address}:\n${log}`))
  return { address, url: `http://${web}`, kill }
}

/** Starts a master and three tablet servers, and creates the table `todos`. */
export async function startCluster() {
  const address = await freeAddress()
  const master = await startProcess('master', address, '--id', '1', '--peers', `1=${address}`, '--balance-interval', 'off')
  const startServer = async () => startProcess('tabletserver', await freeAddress(), '--masters', address, '--memory', '128MiB')
  const servers = await Promise.all([1, 2, 3].map(startServer))

  /** Calls the HTTP API, and returns the text of the response. */
  async function call(path, body) {
    const response = await fetch(`${master.url}/v1/${path}`, body && { method: 'POST', body: JSON.stringify(body) })
    if (!response.ok) throw new Error(`${path}: ${await response.text()}`)
    return response.text()
  }

  await eventually(async () => equal(JSON.parse(await call('servers')).filter(({ state }) => state === 'up').length, 3))
  await call('tables', { name: 'todos', together: 1 })
  return { call, servers, urls: servers.map(({ url }) => url) }
}
