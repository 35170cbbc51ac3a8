// The GraphQL port with the stock packages. They share the cluster of this package's tests.

import assert from 'node:assert/strict'
import { buildClientSchema, getIntrospectionQuery, validateSchema } from 'graphql'
import { auditServer } from 'graphql-http'
import { createClient } from 'graphql-ws'
import { cleanups, dev, jwt, take } from './fixture.mjs'

const url = `${dev.url}/v1/graphql`
const fetchFn = (target, init) => fetch(target, { ...init, headers: { ...init?.headers, authorization: `Bearer ${dev.token}` } })
await dev.ebla('sql', 'CREATE TABLE scrolls (id bigint PRIMARY KEY)')

/** @returns {(query: string) => AsyncIterator<any>} */
function connect(token = dev.token) {
  const client = createClient({ url: url.replace('http', 'ws'), connectionParams: { token }, retryAttempts: 0 })
  cleanups.push(() => client.terminate())
  return query => client.iterate({ query })
}

export default {
  async 'the audit of graphql-http passes'() {
    const results = await auditServer({ url, fetchFn })
    assert.ok(results.length > 50)
    assert.deepEqual(results.flatMap(result => (result.status === 'ok' ? [] : `${result.name}: ${result.reason}`)), [])
  },

  async 'introspection gives a valid schema'() {
    const [{ data }] = await take(connect()(getIntrospectionQuery()))
    assert.deepEqual(validateSchema(buildClientSchema(data)), [])
  },

  async 'graphql-ws follows a table'() {
    const run = connect()
    const [{ data }] = await take(run('{ readTimestamp scrollsCollection { totalCount } }'))
    const changes = run(`subscription { it: scrollsChanges(since: "${data.readTimestamp}") { node { id } } }`)
    await take(run('mutation { insertIntoscrollsCollection(objects: {id: 9007199254740993}) { affectedCount } }'))
    assert.deepEqual(await take(changes, 1), [{ data: { it: { node: { id: '9007199254740993' } } } }])
    await changes.return?.()
  },

  async 'a user hears only its own rooms, until its token expires'() {
    const run = connect(jwt('ann'))
    const messages = run('subscription { room(name: "t/ann/graphql") { message } }')
    await assert.rejects(run('subscription { room(name: "t/bob/graphql") { message } }').next(), errors => /PERMISSION_DENIED/.test(JSON.stringify(errors)))
    let heard
    const first = messages.next().then(({ value }) => (heard = value), error => (heard = error))
    while (!heard) await dev.ebla('room', 'publish', 't/ann/graphql', 'hello')
    assert.deepEqual(await first, { data: { room: { message: 'hello' } } })
    await messages.return?.()
    await assert.rejects(connect(jwt('ann', 2))('subscription { room(name: "t/ann/quiet") { seq } }').next(), { code: 4403 })
  },
}
