// Access tokens: who may call, and what each caller may do.

import { get } from '/console/api.js'
import { giveOrder, tellSecret, unchanged } from '/console/dialog.js'
import { choice, input, make, named, panel, quiet, show, table } from '/console/dom.js'
import { livePlace } from '/console/live.js'

/** In the path, the browser would remove the names `.` and `..`. */
const pathOf = (token, action = '') => `tokens/-${action}?name=${encodeURIComponent(token.name)}`

/** The part of the operations page about access tokens. */
export function openTokens(place) {
  show(place, make('p', { class: 'buttons' }, make('button', { class: 'strong', onclick: create }, 'New token')),
    panel('Access tokens', livePlace(() => get('tokens'), all => all.length === 0 ? quiet('No access tokens yet.') : table('Access tokens', [
      ['Name', each => make('div', {}, make('b', {}, each.name), each.issuer !== null && quiet(`JWTs of ${each.issuer} for ${each.audience}`),
        each.jwks_url && quiet('JWKS: ', make('code', {}, each.jwks_url)))],
      ['Rights', each => make('ul', { class: 'plain' }, each.rights.map(right => make('li', {}, make('code', {}, right))))],
      ['Limits', each => limitsOf(each), 'wide'],
      ['Expires', each => each.expires ?? 'never', 'wide'],
      ['', each => make('span', { class: 'buttons' }, !each.certificate && !each.issuer && button('Rotate', each, () => rotate(each)), button('Revoke', each, () => revoke(each)))],
    ], all), 10)))
}

const button = (what, token, onclick) => make('button', { id: `${what}-${token.id}`, onclick }, what, make('span', { class: 'unseen' }, ` ${token.name}`))

function limitsOf({ requests_per_second: requests, bytes_per_second: bytes, connections }) {
  return [requests && `${requests} requests/s`, bytes && `${bytes} bytes/s`, connections && `${connections} connections`].filter(Boolean).join(', ') || '–'
}

const RIGHTS_HINT = 'Actions (read, write, subscribe, publish, room, operate, admin), then an optional scope: TABLE or TABLE/KEY-PREFIX. '
  + 'The action room means both subscribe and publish.'

function create() {
  const who = input('token-name', { name: 'name', required: true })
  const rights = make('textarea', { id: 'token-rights', name: 'allow', rows: 3, required: true, spellcheck: 'false', placeholder: 'read,write orders' })
  const ends = named('expires', choice('token-ends', [['', 'Never'], ['1d', 'In 1 day'], ['30d', 'In 30 days'], ['90d', 'In 90 days'], ['365d', 'In 1 year']], '90d'))
  const allow = () => rights.value.split('\n').map(line => line.trim()).filter(Boolean)
  giveOrder({
    control: 'token.create',
    title: 'New access token',
    fields: [['Name', who], ['Rights, one per line', rights, RIGHTS_HINT], ['Expires', ends]],
    verb: 'Create',
    // Rights have escapes of their own.
    order: () => ({ path: 'tokens', fields: { name: who.value, allow: allow(), escaped: false, expires: ends.value || undefined } }),
    done: made => (tellSecret(`Secret of ${made.name}`, made.secret), `Token ${made.name} created.`),
  })
}

function rotate(token) {
  const keep = named('keep', choice('token-keep', [['0s', 'None'], ['1h', '1 hour'], ['1d', '1 day']], '0s'))
  giveOrder({
    control: 'token.rotate',
    title: `Rotate the secret of ${token.name}`,
    intro: 'Every client that uses this token will need the new secret.',
    fields: [['Grace period for the old secret', keep]],
    verb: 'Rotate',
    order: () => ({ path: pathOf(token, ':rotate'), fields: { keep: keep.value } }),
    expect: unchanged(pathOf(token), token, ['id']),
    done: made => (tellSecret(`New secret of ${made.name}`, made.secret), `Secret of ${made.name} rotated.`),
  })
}

const revoke = token => giveOrder({
  control: 'token.revoke',
  title: `Revoke ${token.name}`,
  intro: 'Within two seconds, servers reject the token and close its streams.',
  verb: 'Revoke',
  order: () => ({ path: 'tokens/-', method: 'DELETE', fields: { name: token.name } }),
  expect: unchanged(pathOf(token), token, ['id']),
  done: () => `Token ${token.name} revoked.`,
})
