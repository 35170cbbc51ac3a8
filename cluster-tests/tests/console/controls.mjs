// Puts every control that writes through a double click, a lost answer, a change by another client, and a revoked token.

import { deepStrictEqual, match } from 'node:assert'
import { readFileSync, readdirSync } from 'node:fs'
import { createServer, request as forward } from 'node:http'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { clusterControls, dataControls, serverControls } from './control_table.mjs'
import { doubleClick, ends, insist, isSelected, onPage, startCluster, together, until } from './harness.mjs'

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
      // A browser would ask for every module again on every page.
      if (url.startsWith('/console/')) answer.headers['cache-control'] = 'max-age=3600'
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
  async 'a double click'(page, { clickTwice, success, isDone }, { proxy }) {
    await clickTwice()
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

/** Opens an address anew, also if it is open already. The page before is gone when this returns. */
const open = (page, url) => page.url() === 'about:blank' ? page.goto(url) : page.evaluate(url => {
  history.replaceState(null, '', url)
  dispatchEvent(new HashChangeEvent('hashchange'))
}, url)

/** Runs the controls one after another, with a proxy, a browser profile and a token of their own. */
async function runLane(browser, { url: web, api }, controls) {
  const [proxy, context] = [await startProxy(web), await browser.newContext()]
  for (const [control, prepare] of Object.entries(controls).filter(([name]) => isSelected(`control: ${name}`))) {
    const user = `operator-${++cases}`
    const { secret } = await api.post('tokens', { name: user, admin: true })
    await context.clearCookies()
    await context.addCookies([['ebla_token', secret], ['ebla_console', user]].map(([name, value]) => ({ name, value, url: proxy.url })))
    await onPage(context, `control: ${control}`, async page => {
      let pause
      for (const [scenario, run] of Object.entries(SCENARIOS)) {
        const name = `case${++cases}x`
        const { button, after, ...found } = await prepare(page, name, path => open(page, `${proxy.url}/#/${path}`))
        await pause
        // What the page has said so far is not about this action.
        await page.locator('.note, [role=alert]').evaluateAll(all => all.forEach(each => each.remove()))
        Object.assign(proxy, { sent: 0, accepted: new Set() })
        const clicks = { click: options => button.click(options), clickTwice: () => doubleClick(button) }
        await run(page, { name, ...clicks, ...found }, { proxy, revoke: () => api.call('DELETE', `tokens/${user}`) })
          .catch(error => Promise.reject(new Error(`${scenario}: ${error.message}`)))
        pause = setTimeout(DOUBLE_CLICK_MS)
        await Promise.all([after?.(), page.unrouteAll({ behavior: 'ignoreErrors' })])
      }
    })
  }
  await context.close()
}

async function startPaused(directory, servers) {
  const cluster = await startCluster(directory, '--servers', servers, '--auth', 'required')
  await cluster.api.post('balancer:pause')
  return cluster
}

/** Servers that leave or are lost would disturb the other controls, so they have a cluster of their own. */
async function testServers(browser) {
  await using cluster = await startPaused('servers', '3')
  const controls = await serverControls(cluster)
  await runLane(browser, cluster, controls)
  return controls
}

export async function testControls(browser) {
  await using cluster = await startPaused('controls', '2')
  await until('a worker answers', () => cluster.api.sql('SELECT 1').catch(() => false))
  const [ofData, ofCluster] = [await dataControls(cluster.api), await clusterControls(cluster.api)]
  let ofServers
  await together(() => runLane(browser, cluster, ofCluster), () => runLane(browser, cluster, ofData).then(async () => (ofServers = await testServers(browser))))
  deepStrictEqual(Object.keys({ ...ofData, ...ofCluster, ...ofServers }).sort(), controlsInSources(), 'each control needs a case in control_table.mjs')
}
