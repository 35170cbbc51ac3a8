// The failover scenario that all clients share: node scenario.mjs URL1,URL2 TABLE NAME
// It runs rounds until stdin closes, and succeeds only if its watch delivered each row once. It has no retries of its own.

import assert from 'node:assert/strict'
import { connect } from 'ebla'

const [urls, table, name] = process.argv.slice(2)
const db = connect(urls.split(','), { timeout: 60_000 })
const rowKey = round => `${name}/row/${String(round).padStart(6, '0')}`
const watch = await db.watch(table, { prefix: `${name}/row/`, resolved: true })
/** The timestamp of the last row, once the rounds have ended. @type {bigint | undefined} */
let end

async function write() {
  const keys = []
  let last = 0n
  for (let round = 1; !process.stdin.readableEnded; round++) {
    await db.add(table, `${name}/count`, 1)
    last = (await db.set(table, rowKey(round), `${round}`)).ts
    await db.transaction(async tx => {
      for (const key of [`${name}/a`, `${name}/z`]) tx.set(table, key, `${Number((await tx.get(table, key))?.value ?? 0) + 1}`)
    })
    keys.push(rowKey(round))
    console.log(`${round}`)
  }
  end = last
  return keys
}

async function follow() {
  const keys = []
  for await (const event of watch) {
    if (event.type !== 'resolved') keys.push(event.type === 'set' ? event.key : event.type)
    else if (end !== undefined && event.ts >= end) break
  }
  return keys.sort()
}

process.stdin.resume()
const [written, delivered] = await Promise.all([write(), follow()])
assert.deepEqual(delivered, written)
