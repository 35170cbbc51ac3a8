// Two devices go offline, edit the same row, add to counters, are killed and come back, while the tablet splits and fails over.

import { equal, eventually, has, reaches, shows, sleep } from './expect.mjs'
import { launch, link, openIn } from './harness.mjs'

class Device {
  /** The adds that the device has stored. */
  added = 0n
  browser
  replica

  constructor(name, network) {
    this.name = name
    this.network = network
  }

  async start() {
    this.browser = await launch(this.name)
    this.replica = await openIn(await this.browser.tab(), { prefix: 'trip/', url: this.network.urls })
  }

  async add() {
    await this.replica.write([
      { type: 'add', key: 'trip/total', delta: 1 },
      { type: 'add', key: `trip/${this.name}`, delta: 1 },
    ])
    this.added++
  }

  async addDuring(work) {
    const ended = work.then(() => true)
    do await this.add()
    while (!(await Promise.race([ended, sleep(20)])))
  }

  /** Kills the browser while it writes. Only the write that had no answer may be missing. */
  async crash() {
    for (let turn = 0; turn < 10; turn++) await this.add()
    const writing = (async () => {
      for (;;) await this.add()
    })().catch(() => {})
    await this.browser.kill()
    await writing
    await this.start()
    const stored = await this.replica.get(`trip/${this.name}`)
    if (stored === this.added + 1n) this.added++
    equal(stored, this.added)
  }
}

export async function failover(_browser, { urls, servers, call }) {
  const devices = [new Device('laptop', await link(urls)), new Device('phone', await link(urls.toReversed()))]
  const both = step => Promise.all(devices.map(step))
  const addDuring = work => both(device => device.addDuring(work))
  const tablet = async () => JSON.parse(await call('tablets?table=todos')).find(({ start, end }) => start <= 'trip/' && (!end || end > 'trip/'))
  const split = async at => call(`tablets/${(await tablet()).id}:split`, { at: [at] })

  async function killLeader() {
    await eventually(async () => equal((await tablet()).in_sync.length, 3))
    const { leader } = await tablet()
    const { address } = JSON.parse(await call('servers')).find(({ id }) => id === leader)
    await servers.find(server => server.address === address).kill()
  }

  await both(device => device.start())
  await devices[0].replica.set('trip/plan', 'undecided')
  await both(({ replica }) => shows(replica, 'trip/plan', 'undecided'))

  await both(async device => {
    device.network.cut()
    await device.replica.set('trip/plan', device.name)
    await device.crash()
    await reaches(device.replica, { state: 'offline' })
    equal(await device.replica.get('trip/plan'), device.name)
  })
  await split('m/')

  await both(({ network }) => network.mend())
  await addDuring(both(({ replica }) => eventually(() => replica.sync())))
  await addDuring(split('u/'))
  await addDuring(killLeader())
  await both(device => device.crash())
  await both(({ replica }) => eventually(() => replica.sync()))

  const first = await call('tables/todos/rows/trip%2Fplan')
  const [winner, loser] = first === 'laptop' ? devices : devices.toReversed()
  const [conflict] = await loser.replica.conflicts()
  has(conflict, { reason: 'changed', rows: [{ key: 'trip/plan', base: 'undecided', mine: loser.name, theirs: winner.name }] })
  await loser.replica.resolve(conflict.conflict, 'mine')

  const rows = [
    ...devices.map(({ name, added }) => ({ key: `trip/${name}`, value: added })),
    { key: 'trip/plan', value: loser.name },
    { key: 'trip/total', value: winner.added + loser.added },
  ]
  await both(({ replica }) => reaches(replica, { state: 'synced', conflicts: 0 }))
  await both(({ replica }) => eventually(async () => equal(await replica.scan(), rows)))
  for (const { key, value } of rows) equal(await call(`tables/todos/rows/${encodeURIComponent(key)}`), `${value}`)
}
