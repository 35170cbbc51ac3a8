// Access tokens: who may call, and what each caller may do.

import { get, order } from '/console/api.js'
import { giveOrder, tellSecret } from '/console/dialog.js'
import { choice, input, make, panel, quiet, show, table } from '/console/dom.js'

const name = token => encodeURIComponent(token.name)

/** The part of the operations page about access tokens. */
export async function openTokens(place) {
  const again = () => openTokens(place)
  const all = await get('tokens')
  show(place, make('p', { class: 'buttons' }, make('button', { class: 'strong', onclick: () => create(again) }, 'New token')),
    panel('Access tokens', all.length === 0 ? quiet('No access tokens yet.') : table('Access tokens', [
      ['Name', each => make('div', {}, make('b', {}, each.name), each.issuer !== null && quiet(`JWTs of ${each.issuer} for ${each.audience}`),
        each.jwks_url && quiet('JWKS: ', make('code', {}, each.jwks_url)))],
      ['Rights', each => make('ul', { class: 'plain' }, each.rights.map(right => make('li', {}, make('code', {}, right))))],
      ['Limits', each => limitsOf(each), 'wide'],
      ['Expires', each => each.expires ?? 'never', 'wide'],
      ['', each => make('span', { class: 'buttons' }, !each.certificate && !each.issuer && button('Rotate', each, () => rotate(each, again)), button('Revoke', each, () => revoke(each, again)))],
    ], all)))
}

const button = (what, token, onclick) => make('button', { id: `${what}-${token.id}`, onclick }, what, make('span', { class: 'unseen' }, ` ${token.name}`))

function limitsOf({ requests_per_second: requests, bytes_per_second: bytes, connections }) {
  return [requests && `${requests} requests/s`, bytes && `${bytes} bytes/s`, connections && `${connections} connections`].filter(Boolean).join(', ') || '–'
}

const ACTIONS = { read: 'read', write: 'write', subscribe: 'subscribe to rooms', publish: 'publish to rooms', room: 'use rooms', operate: 'operate', admin: 'do everything' }

const RIGHTS_HINT = `Actions (${Object.keys(ACTIONS).join(', ')}), then an optional scope: TABLE or TABLE/KEY-PREFIX. `
  + 'The action room means both subscribe and publish.'

/** A right in words. The cluster decides what it really allows. */
function wordsOf(right) {
  const [, actions, place] = right.match(/^(\S+)(?: (.*))?$/) ?? []
  const unknown = actions?.split(',').find(action => !ACTIONS[action])
  if (!actions || unknown !== undefined) throw new Error(`A right must start with one of ${Object.keys(ACTIONS).join(', ')}: ${right}`)
  return `${actions.split(',').map(action => ACTIONS[action]).join(' and ')}${place ? ` in ${place}` : actions === 'admin' ? '' : ' everywhere'}`
}

function create(done) {
  const who = input('token-name', { required: true })
  const rights = make('textarea', { id: 'token-rights', rows: 3, required: true, spellcheck: 'false', placeholder: 'read,write orders' })
  const ends = choice('token-ends', [['', 'Never'], ['1d', 'In 1 day'], ['30d', 'In 30 days'], ['90d', 'In 90 days'], ['365d', 'In 1 year']], '90d')
  const allow = () => rights.value.split('\n').map(line => line.trim()).filter(Boolean)
  giveOrder({
    title: 'New access token',
    fields: [['Name', who], ['Rights, one per line', rights, RIGHTS_HINT], ['Expires', ends]],
    verb: 'Create',
    check: async () => {
      const words = allow().map(wordsOf)
      const tables = (await get('tables')).map(table => table.name)
      const missing = allow().map(right => right.split(' ').slice(1).join(' ').split('/')[0]).filter(table => table && !tables.includes(table))
      return [`${who.value} may ${words.join('; ')}.`, missing.length > 0 && make('p', { class: 'state warn' }, `No such table yet: ${missing.join(', ')}.`)]
    },
    run: async () => {
      // Rights have escapes of their own.
      const made = await order('tokens', { name: who.value, allow: allow(), escaped: false, ...ends.value && { expires: ends.value } })
      done()
      tellSecret(`Secret of ${made.name}`, made.secret)
      return `Token ${made.name} created.`
    },
  })
}

function rotate(token, done) {
  const keep = choice('token-keep', [['0s', 'None'], ['1h', '1 hour'], ['1d', '1 day']], '0s')
  giveOrder({
    title: `Rotate the secret of ${token.name}`,
    fields: [['Grace period for the old secret', keep]],
    verb: 'Rotate',
    check: () => 'Every client that uses this token will need the new secret.',
    run: async () => {
      const made = await order(`tokens/-:rotate?name=${name(token)}`, { keep: keep.value })
      done()
      tellSecret(`New secret of ${made.name}`, made.secret)
      return `Secret of ${made.name} rotated.`
    },
  })
}

function revoke(token, done) {
  giveOrder({
    title: `Revoke ${token.name}`,
    verb: 'Revoke',
    check: () => 'Within two seconds, servers will reject the token and close its streams.',
    run: async () => {
      await get(`tokens/-?name=${name(token)}`, { method: 'DELETE' })
      done()
      return `Token ${token.name} revoked.`
    },
  })
}
