// Tests /v1/replica.js in Chromium. Run it with `scripts/browser-check.sh replicas [PATTERN]`.

import { readdirSync, readFileSync } from 'node:fs'
import { edits } from './edits.mjs'
import { example } from './example.mjs'
import { equal, PATIENCE_MS, sleep } from './expect.mjs'
import { failover } from './failover.mjs'
import { cleanUp, importIn, launch, startCluster, uncaught } from './harness.mjs'
import { tabs } from './tabs.mjs'

const SCRIPTS = 'layers/replica/tests/scripts'
const selected = new RegExp(process.argv[2] ?? '')

async function test(name, run) {
  if (!selected.test(name)) return
  const start = Date.now()
  const timeout = sleep(3 * PATIENCE_MS).then(() => Promise.reject(new Error('timed out')))
  process.stdout.write(`${name} ... `)
  await Promise.race([run(), timeout])
  equal(uncaught.map(String), [])
  console.log(`ok, ${Date.now() - start} ms`)
}

try {
  const browser = await launch('main')
  const page = await browser.tab()
  const [golden, local] = [await importIn(page, 'golden.mjs'), await importIn(page, 'local.mjs')]
  for (const file of readdirSync(SCRIPTS)) await test(`golden: ${file}`, () => golden.play(JSON.parse(readFileSync(`${SCRIPTS}/${file}`, 'utf8'))))
  for (const name of await local.names()) await test(`local: ${name}`, () => local.run(name))

  // The failover comes last, because it leaves a server dead.
  let cluster
  for (const [name, run] of Object.entries({ ...edits, ...tabs, example, failover })) {
    await test(`cluster: ${name}`, async () => {
      cluster ??= await startCluster()
      await browser.closeTabs()
      await run(browser, cluster)
    })
  }
} catch (error) {
  console.error(error)
  process.exitCode = 1
}
await cleanUp()
process.exit()
