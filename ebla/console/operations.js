// What operators do. Each part has a module of its own.

import { openActivity } from '/console/activity.js'
import { openBackups } from '/console/backups.js'
import { openBalancer } from '/console/balancer.js'
import { make, show } from '/console/dom.js'
import { openFeeds } from '/console/feeds.js'
import { openJobs } from '/console/jobs.js'
import { openLocks } from '/console/locks.js'
import { openServers } from '/console/servers.js'
import { openTables } from '/console/tables.js'
import { openTablets } from '/console/tablet.js'
import { openTokens } from '/console/tokens.js'
import { openTransactions } from '/console/transactions.js'
import { openUsage } from '/console/usage.js'
import { openWatches } from '/console/watches.js'

export const title = 'Operations'

const PARTS = {
  __proto__: null,
  jobs: { name: 'Jobs', open: openJobs },
  tables: { name: 'Tables', open: openTables },
  tablets: { name: 'Tablets', open: openTablets },
  usage: { name: 'Usage', open: openUsage },
  statements: { name: 'Statements', open: openActivity },
  transactions: { name: 'Transactions', open: openTransactions },
  locks: { name: 'Locks', open: openLocks },
  watches: { name: 'Watches', open: openWatches },
  feeds: { name: 'Feeds', open: openFeeds },
  servers: { name: 'Servers', open: openServers },
  backups: { name: 'Backups', open: openBackups },
  balancer: { name: 'Balancer', open: openBalancer },
  access: { name: 'Access tokens', open: openTokens },
}

export function open(place, [part]) {
  const { open: begin, name } = PARTS[part] ?? PARTS.jobs
  const inside = make('div', { class: 'stack waits' })
  show(place, make('h1', {}, 'Operations'),
    make('nav', { class: 'parts', 'aria-label': 'Operations' }, Object.entries(PARTS).map(([id, each]) => make('a', { href: `#/operations/${id}`, 'aria-current': each.name === name && 'page' }, each.name))), inside)
  begin(inside)
}
