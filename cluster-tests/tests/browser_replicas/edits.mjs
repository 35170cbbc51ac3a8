// Edits of two devices against a cluster: which of them conflict, and which values travel.

import { equal, has } from './expect.mjs'
import { openIn } from './harness.mjs'

const SIZE = 100_000

export const edits = {
  async 'a value travels once'(browser, { urls, call }) {
    const page = await browser.tab()
    await page.evaluate(`moved = 0
      WebSocket = class extends WebSocket {
        constructor(url) { super(url).addEventListener('message', ({ data }) => { moved += data.length }) }
        send(data) { moved += data.length; super.send(data) }
      }; 0`)
    const replica = await openIn(page, { prefix: 'once/', url: urls, live: false })
    const [key, last] = ['once/note', 'c'.repeat(SIZE)]
    for (const value of ['a'.repeat(SIZE), 'é'.repeat(SIZE), last, last]) {
      await replica.set(key, value)
      has(await replica.sync(), { conflicts: 0 })
    }
    await call('tables/todos:write', [{ type: 'set', key, value: last }])
    await replica.sync()
    equal([await replica.get(key), Math.floor((await page.evaluate('moved')) / SIZE)], [last, 3])
  },

  async 'batches that agree in part run only if they are deletes'(browser, { urls }) {
    const page = await browser.tab()
    const devices = await Promise.all(['phone', 'laptop'].map(name => openIn(page, { prefix: 'both/', url: urls, live: false, name })))
    const sets = rows => Object.entries(rows).map(([key, value]) => ({ type: 'set', key: `both/${key}`, value }))
    await devices[0].write(sets({ balance: '10', done: '', done0: '', done1: '' }))
    for (const [at, device] of devices.entries()) {
      await device.sync()
      await device.write(['both/done', `both/done${at}`].map(key => ({ type: 'delete', key })))
      await device.write(sets({ balance: '0', [`paid${at}`]: '10' }))
    }
    for (const [conflicts, device] of devices.entries()) has(await device.sync(), { conflicts })
    equal((await devices[1].scan()).map(row => row.key), ['both/balance', 'both/paid0'])
  },
}
