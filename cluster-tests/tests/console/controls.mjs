// Puts every control that writes through a double click, a lost answer, a change by another client, and a revoked token.

import { deepStrictEqual, match } from 'node:assert'
import { readFileSync, readdirSync } from 'node:fs'
import { createServer, request as forward } from 'node:http'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { controlsOf } from './control_table.mjs'
import { apiOf, ends, insist, onPage, place, startCluster, until } from './harness.mjs'

/** The modules that can send other requests than GET: the one for writes, and those for queries, dry runs and the cookie. */
const SENDERS = ['api.js', 'dialog.js', 'query.js', 'redis.js', 'runbook.js', 'search.js', 'session.js', 'write.js']
const SENDS = /(?<!#)\bfetch\(|XMLHttpRequest|sendBeacon|import \{.*\b(request|lookUp)\b.*\} from '\/console\/api.js'/

/** The names of the controls in the console's sources. A module that could write without one fails the test. */
function controlsInSources() {
  const names = readdirSync('ebla/console').filter(name => name.endsWith('.js')).flatMap(name => {
    const text = readFileSync(join('ebla/console', name), 'utf8')
    insist(SENDERS.includes(name) || !SENDS.test(text), `${name} sends requests itself: write with act()`)
    insist(['dialog.js', 'editor.js', 'write.js'].includes(name) || !/\bact\([^']/.test(text), `${name} has a control without a literal name`)
    return [...text.matchAll(/(?:\bact\(|\bcontrol: )'([^']+)'/g)].map(found => found[1])
  })
  return [...new Set(names)].sort()
}

/** A proxy that notes the writes which the cluster has accepted. With `losesAnswer`, it cuts the connection in place of the next answer. */
async function startProxy(web) {
  const proxy = { sent: 0, accepted: new Set(), losesAnswer: false }
  const server = createServer((request, response) => {
    const { method, headers, url } = request
    const id = headers['idempotency-key'] ?? headers['ebla-request-id']
    if (id) proxy.sent++
    const onward = forward(web + url, { method, headers }, answer => {
      if (id && answer.statusCode < 300) proxy.accepted.add(id)
      if (!id || !proxy.losesAnswer) return answer.pipe(response.writeHead(answer.statusCode, answer.headers))
      proxy.losesAnswer = false
      answer.resume()
      request.socket.destroy()
    })
    response.on('close', () => response.writableFinished || onward.destroy())
    request.pipe(onward.on('error', () => response.destroy()))
  })
  await new Promise(done => server.listen(0, '127.0.0.1', done))
  ends.push(() => server.close().closeAllConnections())
  return Object.assign(proxy, { url: `http://127.0.0.1:${server.address().port}` })
}

/** What the page says about the action, once it does. */
async function outcomeOf(page) {
  const told = page.locator('.note, [role=alert], [role=log] > *, [aria-label=Query] [role=status] > p').filter({ hasNotText: /^(Cannot ask|Running)/ })
  await told.first().waitFor()
  return (await told.allTextContents()).join(' ')
}

/** Each gets a page on which the control is ready, the case that `open` has returned, and the lane. */
const SCENARIOS = {
  async 'a double click'(page, { click, success, isDone }, { proxy }) {
    await click({ clickCount: 2, delay: 20 })
    match(await outcomeOf(page), success)
    deepStrictEqual([proxy.sent, proxy.accepted.size, await isDone?.() ?? true], [1, 1, true])
  },
  async 'a lost answer'(page, { click, success, isDone }, { proxy }) {
    proxy.losesAnswer = true
    await click()
    match(await outcomeOf(page), new RegExp(`${success.source}|outcome is unknown`))
    deepStrictEqual([proxy.losesAnswer, proxy.accepted.size, await page.locator('.failed[role=alert], .note.bad').count(), await isDone?.() ?? true], [false, 1, 0, true])
  },
  async 'a change by another client'(page, { click, interfere, then, isKept }) {
    await interfere()
    await click()
    match(await outcomeOf(page), then)
    insist(await isKept?.() ?? true, 'the other change is lost')
  },
  async 'a revoked token'(page, { click, name }, { proxy, revoke }) {
    await revoke()
    // The page may notice it first.
    await click({ timeout: 1_000 }).catch(() => {})
    await page.getByLabel('Access token', { exact: true }).waitFor()
    deepStrictEqual([proxy.accepted.size, (await page.content()).includes(name), await page.evaluate(() => localStorage.length + sessionStorage.length)], [0, false, 0])
  },
}

/** For this long, the console ignores the same action. */
const DOUBLE_CLICK_MS = 500

let cases = 0

/** Runs the controls one after another, with a proxy, a browser profile and a token of their own. */
async function runLane(browser, web, api, controls) {
  const [proxy, context] = [await startProxy(web), await browser.newContext()]
  for (const [control, open] of controls) {
    const user = `operator-${++cases}`
    const { secret } = await api.post('tokens', { name: user, admin: true })
    await context.clearCookies()
    await context.addCookies([['ebla_token', secret], ['ebla_console', user]].map(([name, value]) => ({ name, value, url: proxy.url })))
    await onPage(context, control, async page => {
      // Another page in between makes the console open the next one anew.
      const go = async path => {
        await page.goto(`${proxy.url}/#/rooms?next`)
        await page.getByRole('heading', { name: 'Rooms' }).waitFor()
        await page.goto(`${proxy.url}/#/${path}`)
      }
      let doubleClick
      for (const [scenario, run] of Object.entries(SCENARIOS)) {
        const name = `case${++cases}x`
        const { button, after, ...found } = await open(page, name, go)
        await doubleClick
        // What the page has said so far is not about this action.
        await page.locator('.note, [role=alert]').evaluateAll(all => all.forEach(each => each.remove()))
        Object.assign(proxy, { sent: 0, accepted: new Set() })
        await run(page, { name, click: options => button.click(options), ...found }, { proxy, revoke: () => api.call('DELETE', `tokens/${user}`) })
          .catch(error => Promise.reject(new Error(`${scenario}: ${error.message}`)))
        doubleClick = setTimeout(DOUBLE_CLICK_MS)
        await Promise.all([after?.(), page.unrouteAll({ behavior: 'ignoreErrors' })])
      }
    })
  }
  await context.close()
}

export async function testControls(browser) {
  const web = await startCluster('controls', '--servers', '2', '--auth', 'required')
  const api = apiOf(() => web, readFileSync(join(place, 'controls/admin.token'), 'utf8').trim())
  await api.post('balancer:pause')
  const { ofData, ofCluster } = await controlsOf(api)
  deepStrictEqual(Object.keys({ ...ofData, ...ofCluster }).sort(), controlsInSources(), 'each control needs a case in control_table.mjs')
  await until('a worker answers', () => api.sql('SELECT 1').catch(() => false))
  // Both lanes wait most of the time.
  const ended = await Promise.allSettled([ofData, ofCluster].map(controls => runLane(browser, web, api, Object.entries(controls))))
  for (const { reason } of ended) if (reason) throw reason
}
