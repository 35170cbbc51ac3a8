// The examples of the latest release's manual. Some give no token, so they have a cluster of their own.

import { deepEqual, equal, ok } from 'node:assert/strict'
import { on } from 'node:events'
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'ebla'
import { createClient } from 'graphql-ws'
import { chromium } from 'playwright-core'
import { startDev } from './dev.mjs'
import { cleanups, PATIENCE_MS, site } from './fixture.mjs'

const recorded = readFileSync('../../cluster-tests/released/0.5.0/examples.md', 'utf8')
const examples = new Map(recorded.matchAll(/```js (\w+)\n(.*?)```/gs).map(([, name, code]) => [name, code]))
const AsyncFunction = Object.getPrototypeOf(async () => {}).constructor

/** Someone who tries each example once. @param {Awaited<ReturnType<typeof startDev>>} dev */
function reader({ url, token, env }) {
  /** An example as a block of a function that has `load`. It returns the expression `result`. */
  function block(name, result) {
    const code = examples.get(name)
    ok(code && examples.delete(name), name)
    const local = code.replaceAll(/(?<=:\/\/)[\w.]+(:\d+)?/g, new URL(url).host)
    return `{ ${local.replaceAll(/^import (.*) from (.*)/gm, 'const $1 = await load($2)')}\nreturn ${result} }`
  }

  /** Starts an example with all that it takes for granted. */
  function start(name, result = 'undefined') {
    const db = connect(url, { token, timeout: PATIENCE_MS })
    /** @type {any[][]} */
    const lines = []
    const log = (...line) => lines.push(line)
    const given = { db, token, connect, process: { env }, console: { log }, bill: log, load: name => import(name), createClient: graphql }
    return { db, lines, done: new AsyncFunction(...Object.keys(given), block(name, result))(...Object.values(given)) }
  }

  function graphql(options) {
    const client = createClient({ ...options, retryAttempts: 0 })
    cleanups.push(() => client.terminate())
    return client
  }

  /** The lines that an example logs, followed by the expression `result`. */
  async function run(name, result = '') {
    const { db, lines, done } = start(name, `[${result}]`)
    return lines.concat(await done.finally(() => db.close()))
  }

  /** The lines that an endless example logs until it has worked. */
  async function follow(name, hasWorked = async lines => lines.length > 0) {
    const { db, lines, done } = start(name)
    const ended = done.then(() => Promise.reject(new Error(`${name} has ended`)))
    while (!(await Promise.race([ended, hasWorked(lines)]))) await sleep(50)
    db.close()
    return lines
  }

  return { block, start, run, follow }
}

export default {
  async 'those of the latest release run'() {
    const dev = await startDev(site, '--auth', 'optional')
    const db = connect(dev.url, { token: dev.token, timeout: PATIENCE_MS })
    cleanups.push(() => db.close(), dev.stop)
    const { block, start, run, follow } = reader(dev)
    const value = async (table, key) => (await db.get(table, key))?.value
    for (const table of ['towns', 'seats', 'credit', 'shop --shape log', 'todos --together 1']) await dev.ebla('table', 'create', ...table.split(' '))

    await run('package_1')
    equal(await value('towns', 'ebla'), '3500 BC')
    equal((await run('readme_1'))[0]?.[0].value, '3500 BC')
    deepEqual(await run('typescript_1'), [['3500 BC'], [1n], ['ebla', '3500 BC']])
    await run('typescript_2')
    deepEqual([await value('seats', '4'), await value('seats', 'free')], ['ann', -1n])
    await db.delete('seats', '4')
    deepEqual([await run('typescript_3', 'booked'), await value('credit', 'ann')], [[true], -30n])
    deepEqual(await follow('typescript_4'), [['ebla', '3500 BC']])
    deepEqual((await follow('typescript_5'))[0]?.slice(0, 2), ['news', 'hello'])

    const orders = () => dev.ebla('log', 'get', 'shop', 'orders', '--topic', 'paid', '--key', 'customer-7').catch(() => '')
    equal((await follow('typescript_6', async () => (await orders()) === '1')).length, 1)
    const consumer = start('logs_1', 'socket')
    const socket = await consumer.done
    const answers = on(socket, 'message', { close: ['close'] })
    await db.append('shop', 'paid', 'order 13', { key: 'customer-7' })
    for await (const [{ data }] of answers) if (JSON.parse(data).type === 'acknowledged') break
    deepEqual([consumer.lines, socket.readyState], [[['order 13']], WebSocket.OPEN])
    socket.close()

    await db.sql('CREATE TABLE products (id bigint PRIMARY KEY, title text, name text, brand text, price int)')
    await db.sql('CREATE TABLE reviews (id serial PRIMARY KEY, product bigint REFERENCES products, stars int NOT NULL)')
    await db.sql("INSERT INTO products VALUES (1, 'Wireless keyboard', 'K1', 'Acme', 49)")
    await dev.ebla('search', 'set', 'products', '--text', 'title', '--facet', 'brand')
    await dev.ebla('feed', 'wait', 'products.search')
    deepEqual(await run('typescript_7', 'rows, hits.length, facets.brand.values[0].value'), [[{ id: 1n, title: 'Wireless keyboard' }], 1, 'Acme'])
    // Nothing tells when the subscription has begun.
    const reviews = await follow('graphql_1', lines => db.sql('INSERT INTO reviews (product, stars) VALUES (1, 2)').then(() => lines.length > 0))
    deepEqual(reviews[0], [{ type: 'INSERT', node: { stars: 2, products: { name: 'K1' } }, oldNode: null }])

    const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? '', args: ['--disable-gpu'] })
    cleanups.push(() => browser.close())
    /** Runs an example in a new profile, and gives a row of its `replica` after a sync. */
    async function inPage(name) {
      const page = await browser.newPage()
      await page.goto(site, { timeout: PATIENCE_MS })
      return page.evaluate(`(async () => {
        const [token, load, render] = ['${dev.token}', name => import(name), () => {}]
        const db = (await load('/index.js')).connect('${dev.url}', { token })
        ${block(name, "replica.sync().then(() => replica.get('ann/milk'))")}
      })()`)
    }
    await db.set('todos', 'ann/milk', '1 l')
    equal(await inPage('typescript_8'), '1 l')
    deepEqual([await inPage('replicas_1'), await value('todos', 'ann/milk')], ['2 l', '2 l'])
    deepEqual([...examples.keys()], [])
  },
}
