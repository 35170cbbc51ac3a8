// Drives examples/todo in two windows. The page imports the module from the server.
// With TODO_PICTURE=FILE it leaves a picture there.

import { readFileSync } from 'node:fs'
import { equal, eventually } from './expect.mjs'
import { library, link, site } from './harness.mjs'

const MARKUP = '<img src=x onerror=fail()>'

const items = page => page.getByLabel('Item', { exact: true })
const lists = (page, texts) => eventually(async () => equal(await items(page).evaluateAll(inputs => inputs.map(input => input.value)), texts))
const says = (page, state) => page.getByText(state, { exact: true }).waitFor()

async function enter(input, text) {
  await input.fill(text)
  await input.press('Enter')
}

export async function example(browser, { urls, call }) {
  const network = await link(urls)
  site.ebla = network.urls[0]
  const [one, two] = [await browser.tab('/examples/todo/'), await browser.tab('/examples/todo/')]
  await says(one, 'synced')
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
  if (process.env.TODO_PICTURE) await two.screenshot({ path: process.env.TODO_PICTURE })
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
