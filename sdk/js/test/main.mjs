// Runs the given suites, or all, against one cluster. Start it with scripts/sdk-js.sh.

import { test } from 'node:test'
import { cleanups, dev, PATIENCE_MS } from './fixture.mjs'

const suites = process.argv.length > 2 ? process.argv.slice(2) : ['calls', 'tuple', 'faults', 'streams', 'leases', 'holds', 'rooms', 'graphql', 'browser', 'install', 'examples']

await test('ebla', async context => {
  context.after(dev.stop)
  for (const suite of suites) {
    for (const [name, run] of Object.entries((await import(`./${suite}.mjs`)).default)) {
      await context.test(`${suite}: ${name}`, { timeout: 4 * PATIENCE_MS }, run)
      for (const cleanup of cleanups.splice(0)) await cleanup()
    }
  }
})
