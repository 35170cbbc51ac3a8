// What all suites share: a cluster with its tables, an issuer of JWTs, and faulty networks.

import { generateKeyPairSync, randomUUID, sign } from 'node:crypto'
import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import * as http from 'node:http'
import * as net from 'node:net'
import { connect } from 'ebla'
import { startDev } from './dev.mjs'

export const PATIENCE_MS = 90_000

/** What to undo after the current test. @type {(() => unknown)[]} */
export const cleanups = []

async function listen(server) {
  await once(server.listen(0, '127.0.0.1').unref(), 'listening')
  return `http://127.0.0.1:${server.address().port}`
}

/** @param {http.RequestListener} respond */
export const mock = respond => listen(http.createServer(respond).on('connection', socket => cleanups.push(() => socket.destroy())))

/** Serves an empty page and the package. To a browser, `localhost` is another site than the cluster. */
export const site = await mock(async ({ url = '' }, response) => {
  const isModule = /^\/[\w-]+\.js$/.test(url)
  response.setHeader('content-type', isModule ? 'text/javascript' : 'text/html').end(isModule ? await readFile(`dist${url}`) : '')
}).then(url => url.replace('127.0.0.1', 'localhost'))

export const dev = await startDev(site)

/** @param {import('ebla').ConnectOptions} options */
export function client(urls = [dev.url], options = {}) {
  const db = connect(urls, { token: dev.token, timeout: PATIENCE_MS, ...options })
  cleanups.push(() => db.close())
  return db
}

const { publicKey, privateKey } = generateKeyPairSync('ed25519')
await writeFile(`${dev.directory}/keys`, publicKey.export({ type: 'spki', format: 'pem' }))
const rights = ['read,write,room t/{sub}/', 'read,write notes/{sub}/', 'read,write media/{sub}/', 'read,write log'].flatMap(right => ['--allow', right])
await dev.ebla('token', 'create', 'app', '--jwt-keys', `${dev.directory}/keys`, '--issuer', 'test', '--audience', 'ebla', ...rights)
for (const table of ['t', 'towns', 'notes --together 1', 'log --shape log', 'media --shape files']) await dev.ebla('table', 'create', ...table.split(' '))

/** A JWT that expires in `seconds`. A shorter `apparent` life makes the client renew it early. */
export function jwt(sub, seconds = 3600, apparent = seconds) {
  const exp = Math.ceil(Date.now() / 1000) + seconds
  const parts = [{ alg: 'EdDSA' }, { iss: 'test', aud: 'ebla', sub, exp, iat: exp - apparent, jti: randomUUID() }]
  const signed = parts.map(part => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.')
  return `${signed}.${sign(null, Buffer.from(signed), privateKey).toString('base64url')}`
}

/** A proxy for the cluster. It cuts the connection in place of the next response that matches `lose`. */
export async function proxy() {
  const sockets = new Set()
  const link = {
    url: '',
    connections: 0,
    up: true,
    /** @type {RegExp | undefined} */
    lose: undefined,
    cut() {
      link.up = false
      for (const socket of sockets) socket.destroy()
    },
  }
  function forward(near) {
    if (!link.up) return near.destroy()
    link.connections++
    const far = net.connect({ host: '127.0.0.1', port: Number(new URL(dev.url).port), noDelay: true })
    for (const [one, other] of [[near, far], [far, near]]) sockets.add(one.on('error', () => {}).on('close', () => other.end()))
    near.pipe(far).on('data', bytes => {
      if (!link.lose?.test(bytes.toString())) return near.write(bytes)
      link.lose = undefined
      near.destroy()
    })
  }
  link.url = await listen(net.createServer({ noDelay: true }, forward))
  cleanups.push(link.cut)
  return link
}

/** Reads all items, or `count` of them and leaves the rest. @type {<T>(items: AsyncIterator<T>, count?: number) => Promise<T[]>} */
export const take = async (items, count = Infinity) => {
  const taken = []
  for (let next; taken.length < count && !(next = await items.next()).done; ) taken.push(next.value)
  return taken
}

/** One field of each item. */
export const pluck = async (name, items, count = Infinity) => (await take(items, count)).map(item => item[name])
