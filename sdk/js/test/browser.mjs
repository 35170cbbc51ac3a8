// The package in Chromium, on a page of another site.

import { deepEqual, ok } from 'node:assert/strict'
import { chromium } from 'playwright-core'
import { cleanups, dev, jwt, PATIENCE_MS, proxy, site } from './fixture.mjs'

async function inPage({ module, urls, tokens, timeout }) {
  /** @type {typeof import('ebla')} */
  const { connect } = await import(module)
  // The first token has expired, and a browser does not say why its WebSocket was refused.
  const db = connect(urls, { token: () => (tokens.length > 1 ? tokens.shift() : tokens[0]), timeout })
  const room = await db.subscribe('t/web/chat')
  await db.publish('t/web/chat', 'hello')

  const watch = await db.watch('notes', { prefix: 'web/' })
  const replica = await db.replica({ table: 'notes', prefix: 'web/' })
  await replica.set('web/1', 'offline')

  await db.add('t', 'web/n', 2n ** 60n + 1n)
  const canvas = new OffscreenCanvas(3, 2)
  canvas.getContext('2d')
  await db.putFile('media', 'web/image', await canvas.convertToBlob())
  const image = Object.assign(new Image(), { src: await db.fileUrl('media', 'web/image') })
  await image.decode()

  return {
    message: (await room.next()).value.message,
    change: (await watch.next()).value.value,
    counter: (await db.get('t', 'web/n'))?.value,
    sum: (await connect(urls, { token: tokens[0], timeout }).sql('SELECT 1 + $1::integer', [2])).values,
    width: image.width,
  }
}

/** A closed, a refused and an unread watch disturb no other. The first value takes two messages. */
async function watchMany({ module, url, token, timeout, count }) {
  /** @type {typeof import('ebla')} */
  const { connect } = await import(module)
  const db = connect(url, { token, timeout })
  const key = `web/watched by ${count}`
  const [closed, ...watches] = await Promise.all(Array.from({ length: count }, () => db.watch('t', { key })))
  const end = closed.next()
  const refusal = await db.watch('t', { key: 'other/' }).catch(error => error.reason)
  closed.close()
  const seen = new Set()
  for (const value of ['€'.repeat(50_000), 'farewell']) {
    await db.set('t', key, value)
    for (const watch of watches) seen.add((await watch.next()).value.value === value)
  }
  db.close()
  return [refusal, (await end).done, ...seen]
}

export default {
  async 'a page has rooms, many watches, a replica, rows, images and SQL'() {
    ok(process.env.CHROMIUM, 'Chromium is missing: run scripts/deps.sh check, or set CHROMIUM')
    const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ['--disable-gpu'] })
    cleanups.push(() => browser.close())
    const [page, dead] = [await browser.newPage(), await proxy()]
    dead.cut()
    await page.goto(site, { timeout: PATIENCE_MS })
    const seen = await page.evaluate(inPage, { module: '/index.js', urls: [dead.url, dev.url], tokens: [jwt('web', -60), jwt('web')], timeout: PATIENCE_MS })
    deepEqual(seen, { message: 'hello', change: 'offline', counter: 2n ** 60n + 1n, sum: [[3]], width: 3 })

    const many = (url, count) => page.evaluate(watchMany, { module: '/index.js', url, token: jwt('web'), timeout: PATIENCE_MS, count })
    const link = await proxy()
    link.lose = /farewell/
    deepEqual(await many(link.url, 30), ['PERMISSION_DENIED', true, true])
    // Where WebSockets fail, each watch is an event stream.
    await page.evaluate(`window.WebSocket = class extends WebSocket { constructor() { super('${dead.url.replace('http', 'ws')}') } }; 0`)
    deepEqual(await many(dev.url, 3), ['PERMISSION_DENIED', true, true])
  },
}
