// Drives examples/todo for two users, on a cluster that is set up as its README says. The page imports the module from the server.
// With TODO_PICTURE=FILE it leaves a picture there.

import { readFileSync } from 'node:fs'
import { run, startDev } from '../../../sdk/js/test/dev.mjs'
import { equal, eventually } from './expect.mjs'
import { launch, library, link, site } from './harness.mjs'

const MARKUP = '<img src=x onerror=fail()>'

const items = page => page.getByLabel('Item', { exact: true }).filter({ visible: true })
const lists = (page, texts) => eventually(async () => equal(await items(page).evaluateAll(inputs => inputs.map(input => input.value)), texts))
const says = (page, state) => page.getByText(state, { exact: true }).waitFor()

async function enter(input, text) {
  await input.fill(text)
  await input.press('Enter')
}

async function signIn(browser, token) {
  const page = await browser.tab('/examples/todo/')
  await enter(page.getByLabel('Token'), 'secret')
  await page.getByText('This is not a JWT').waitFor()
  await enter(page.getByLabel('Token'), token)
  await says(page, 'synced')
  return page
}

export async function example(browser) {
  const dev = await startDev(site.url)
  async function call(path, body) {
    const init = { headers: { authorization: `Bearer ${dev.token}` }, ...(body && { method: 'POST', body: JSON.stringify(body) }) }
    return (await fetch(`${dev.url}/v1/${path}`, init)).text()
  }
  async function lastLineOf(script) {
    const { stdout } = await run('sh', ['-ec', `ebla() { "$EBLA_BIN" "$@" --timeout 60s; }\n${script}`], { env: dev.env })
    return stdout.trim().split('\n').at(-1)
  }
  try {
    const setup = readFileSync('examples/todo/README.md', 'utf8').split(/```(?:sh)?\n/)[2]
    const network = await link([dev.url])
    site.ebla = network.urls[0]
    const ann = await signIn(browser, await lastLineOf(setup))
    await offline(ann, await browser.tab('/examples/todo/'), { network, call })
    await otherList(ann, { network, call })
    const other = await launch('bob')
    await shared(ann, await signIn(other, await lastLineOf(setup.replace(/.*token ann/s, 'ebla dev token bob'))), call)
    await other.closeTabs()
  } finally {
    await browser.closeTabs()
    await dev.stop()
  }
}

async function shared(ann, bob, call) {
  await lists(bob, [])
  for (const page of [ann, bob]) {
    await page.getByLabel('List').selectOption('family')
    await page.waitForURL(/family/)
  }
  await enter(ann.getByLabel('New item'), 'paint the fence')
  await lists(bob, ['paint the fence'])
  await enter(bob.getByLabel('New item'), 'buy tomatoes')
  await lists(ann, ['paint the fence', 'buy tomatoes'])

  await ann.locator('[type=file]').first().setInputFiles('docs/console.png')
  await eventually(async () => equal(await bob.locator('img').first().evaluate(image => image.naturalWidth > 0), true))
  if (process.env.TODO_PICTURE) await bob.screenshot({ path: process.env.TODO_PICTURE })
  await bob.getByLabel('Search').fill('tomat')
  await lists(bob, ['buy tomatoes'])
  await ann.getByLabel('Delete').first().click()
  await eventually(async () => equal(await call('tables/images/files'), '{"next":null}\n'))

  for (const page of [ann, bob]) equal(await page.locator('#error').textContent(), '')
  await says(bob, 'synced')
  // Another user has left a change on this device.
  await bob.evaluate(async url => {
    const replica = await (await import(url)).open({ table: 'todos', prefix: 'user:eve/', name: 'todo:eve/user:eve/', live: false })
    await replica.set('user:eve/1', 'left behind')
  }, `${site.ebla}/v1/replica.js`)
  let question = ''
  bob.once('dialog', dialog => {
    question = dialog.message()
    dialog.accept()
  })
  await Promise.all([bob.waitForEvent('load'), bob.getByText('Sign out').click()])
  await bob.getByLabel('Token').waitFor()
  equal([question, await bob.evaluate(() => indexedDB.databases())], ['Discard the changes that are not synced?', []])
}

/** A change of a list that is not shown counts, and is sent. */
async function otherList(page, { network, call }) {
  const choose = async name => {
    await page.getByLabel('List').selectOption(name)
    await page.waitForURL(new RegExp(name))
  }
  await choose('family')
  await says(page, 'synced')
  network.cut()
  await enter(page.getByLabel('New item'), 'water the plants')
  await says(page, 'offline, 1 to send')
  await choose('ann')
  await says(page, 'offline, 1 to send')
  network.mend()
  await says(page, 'synced')
  const { key, value } = JSON.parse((await call('tables/todos/rows?prefix=team:')).split('\n')[0])
  equal(value, 'water the plants')
  await call('tables/todos:write', [{ type: 'delete', key }])
}

async function offline(one, two, { network, call }) {
  await enter(one.getByLabel('New item'), 'milk')
  await lists(two, ['milk'])
  await says(two, 'synced')
  const key = await two.locator('#items li').getAttribute('id')
  const editElsewhere = value => call('tables/todos:write', [{ type: 'set', key, value }])

  await one.evaluate(() => navigator.serviceWorker.ready)
  network.cut()
  site.up = false
  await enter(items(one), '2 l of milk')
  await enter(one.getByLabel('New item'), MARKUP)
  await lists(two, ['2 l of milk', MARKUP])
  await one.reload()
  await lists(one, ['2 l of milk', MARKUP])
  await says(one, 'offline, 2 to send')
  await editElsewhere(MARKUP)
  network.mend()
  site.up = true

  await two.getByText(`Theirs: ${MARKUP}`).waitFor()
  await two.evaluate(readFileSync(library.resolve('axe-core/axe.min.js'), 'utf8'))
  equal(await two.evaluate('axe.run().then(({ violations }) => violations.map(({ id }) => id))'), [])
  await two.getByText('Keep mine').click()
  await lists(one, ['2 l of milk', MARKUP])
  await says(one, 'synced')

  // A change that arrives during typing neither replaces the text nor is overwritten.
  await items(one).first().fill('soy milk')
  await editElsewhere('oat milk')
  await lists(two, ['oat milk', MARKUP])
  await items(one).first().press('Enter')
  await one.getByText('Keep theirs').click()
  await one.getByLabel('Delete').last().click()
  await lists(two, ['oat milk'])
  await two.getByLabel('Done').check()
  await eventually(async () => equal(await call(`tables/todos/rows/${encodeURIComponent(key)}`), '✓ oat milk'))
}
