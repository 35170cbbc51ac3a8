// Tabs, workers and storage of one browser, against a cluster.

import { randomBytes } from 'node:crypto'
import { equal, eventually, has, reaches, reasonOf, shows } from './expect.mjs'
import { devTools, link, MODULE, openIn, site } from './harness.mjs'

async function addAtOnce(replicas, key) {
  for (let turn = 0; turn < 10; turn++) await Promise.all(replicas.map(replica => replica.add(key, 1)))
  await reaches(replicas[0], { state: 'synced', conflicts: 0 })
}

export const tabs = {
  async 'tabs share a replica, and hand its connection over'(browser, { urls, call }) {
    const options = { prefix: 'tabs/', url: urls }
    const pages = [await browser.tab(), await browser.tab(), await browser.tab()]
    const sockets = new Set()
    for (const page of pages) page.on('websocket', socket => sockets.add(socket.on('close', () => sockets.delete(socket))))
    const replicas = await Promise.all(pages.map(page => openIn(page, options)))
    await addAtOnce(replicas, 'tabs/n')
    for (const report of await Promise.all(replicas.map(replica => replica.sync()))) has(report, { pending: 0 })
    await eventually(() => equal(sockets.size, 1))

    // `sync` makes its tab the one that is connected.
    await replicas[2].sync()
    await pages[2].close()
    await addAtOnce([replicas[0]], 'tabs/n')
    await replicas[1].sync()
    await pages[1].evaluate(() => document.dispatchEvent(new Event('freeze')))
    await addAtOnce([replicas[0]], 'tabs/n')

    // A holder that hangs loses the lock to the tab that gets the focus.
    await replicas[1].close()
    await pages[1].evaluate(() => new Promise(held => navigator.locks.request('ebla:todos:tabs/', { steal: true }, () => new Promise(() => held(0))).catch(held)))
    await replicas[0].add('tabs/n', 1)
    await eventually(async () => {
      await pages[0].evaluate(() => dispatchEvent(new Event('focus')))
      has(await replicas[0].status(), { state: 'synced' })
    })
    equal(Number(await call('tables/todos/rows/tabs%2Fn')), 51)
  },

  async 'tabs without Web Locks count exactly'(browser, { urls, call }) {
    const pages = [await browser.tab(), await browser.tab()]
    for (const page of pages) await page.evaluate('delete Navigator.prototype.locks')
    const replicas = await Promise.all(pages.map(page => openIn(page, { prefix: 'insecure/', url: urls })))
    await addAtOnce(replicas, 'insecure/n')
    await Promise.all(replicas.map(replica => replica.sync()))
    equal(Number(await call('tables/todos/rows/insecure%2Fn')), 20)
  },

  async 'a worker writes, and a read-only replica follows'(browser, { urls }) {
    const page = await browser.tab()
    const reader = await openIn(page, { prefix: 'w', url: urls, readOnly: true })
    const source = `import { open } from '${site.url}${MODULE}'
      const replica = await open({ table: 'todos', prefix: 'worker/', url: '${urls[1]}' })
      replica.set('worker/é', Uint8Array.of(255, 0))`
    await page.evaluateHandle(source => new Worker(URL.createObjectURL(new Blob([source], { type: 'text/javascript' })), { type: 'module' }), source)
    await shows(reader, 'worker/é', Uint8Array.of(255, 0))
  },

  async 'a replica starts offline, and outlives the clearing of site data'(browser, { urls }) {
    const [page, network] = [await browser.tab(), await link(urls)]
    network.cut()
    const replica = await openIn(page, { prefix: 'cleared/', url: network.urls })
    await replica.add('cleared/n', 1)
    equal(await reasonOf(replica.sync()), 'UNAVAILABLE')
    network.mend()
    await reaches(replica, { state: 'synced' })
    await devTools(page, 'Storage.clearDataForOrigin', { origin: site.url, storageTypes: 'indexeddb' })
    await shows(replica, 'cleared/n', 1n)
    await addAtOnce([replica], 'cleared/n')
    equal(await replica.get('cleared/n'), 11n)
  },

  async 'a full device refuses writes and updates, and keeps the outbox'(browser, { urls, call }) {
    const page = await browser.tab()
    // Chromium caches the free space of an origin until its databases are gone.
    await devTools(page, 'Storage.clearDataForOrigin', { origin: site.url, storageTypes: 'indexeddb' })
    await devTools(page, 'Storage.overrideQuotaForOrigin', { origin: site.url, quotaSize: 500_000 })
    const replica = await openIn(page, { prefix: 'full/', url: urls[0], live: false })
    const value = randomBytes(600_000).toString('base64')
    await replica.add('full/n', 1)
    equal(await reasonOf(replica.set('full/mine', value)), 'DISK_FULL')
    await call('tables/todos:write', [{ type: 'set', key: 'full/theirs', value }])
    equal(await reasonOf(replica.sync()), 'DISK_FULL')
    equal(await replica.scan(), [{ key: 'full/n', value: 1n }])
    await devTools(page, 'Storage.overrideQuotaForOrigin', { origin: site.url })
    has(await replica.sync(), { pushed: 1, pending: 0 })
    equal(await replica.get('full/theirs'), value)
  },
}
