// @ts-check
// The text and the history of the SQL page. They stay in the browser until their session ends.

import { make, panel, quiet } from '/console/dom.js'
import { moment } from '/console/words.js'

/** @typedef {{ sql: string, at_ms: number }} Entry */

const PREFIX = 'ebla.sql.'

/** The names in the storage. They end with the id of the session. */
let [draftName, historyName] = ['', '']

/** Together they fit the 5 MiB that a browser stores for a site. */
const [ENTRIES_MAX, ENTRY_CHARACTERS_MAX] = [100, 20_000]

/** Storage can be disabled, full or damaged. The page then works without it. @template T @param {() => T} use @returns {T | null} */
function tryStorage(use) {
  try {
    return use()
  } catch {
    return null
  }
}

/** Each tab has its own text. A new tab starts with the latest one. */
export const loadDraft = () => tryStorage(() => sessionStorage.getItem(draftName) ?? localStorage.getItem(draftName))

/** @param {string} sql */
export const saveDraft = sql => tryStorage(() => {
  for (const storage of [sessionStorage, localStorage]) storage.setItem(draftName, sql)
})

/** Deletes the statements of all other sessions. @param {string | null} session Null for none. */
export function keepStatementsOf(session) {
  [draftName, historyName] = [`${PREFIX}draft${session ?? ''}`, `${PREFIX}history${session ?? ''}`]
  const isKept = (/** @type {string} */ name) => !name.startsWith(PREFIX) || (session !== null && [draftName, historyName].includes(name))
  tryStorage(() => {
    for (const storage of [sessionStorage, localStorage]) for (const name of Object.keys(storage)) if (!isKept(name)) storage.removeItem(name)
  })
}

/** @returns {Entry[]} Newest first. */
const entries = () => tryStorage(() => JSON.parse(localStorage.getItem(historyName) ?? '[]').filter((/** @type {Entry} */ { sql }) => typeof sql === 'string')) ?? []

/** @param {(sql: string) => void} recall @returns {{ element: HTMLElement, add: (sql: string) => void, keep: (sql: string) => void }} */
export function historyPanel(recall) {
  const list = make('div', {})
  /** @param {Entry} entry */
  const item = ({ sql, at_ms }) => make('li', {}, make('button', { onclick: () => recall(sql) }, make('code', {}, sql)), make('small', {}, moment(at_ms)))

  function draw() {
    const items = entries().map(item)
    if (!items.length) return list.replaceChildren(quiet('Statements that you run appear here.'))
    list.replaceChildren(make('ol', { class: 'feed history', 'aria-label': 'History' }, items), make('button', { class: 'link', onclick: () => store([]) }, 'Clear history'))
  }

  /** @param {Entry[]} all */
  function store(all) {
    tryStorage(() => localStorage.setItem(historyName, JSON.stringify(all.slice(0, ENTRIES_MAX))))
    draw()
  }

  /** @param {string} sql */
  function add(sql) {
    if (sql && sql.length <= ENTRY_CHARACTERS_MAX) store([{ sql, at_ms: Date.now() }, ...entries().filter(entry => entry.sql !== sql)])
  }

  /** Like `add`, but a known statement keeps its place. @param {string} sql */
  function keep(sql) {
    if (!entries().some(entry => entry.sql === sql)) add(sql)
  }

  draw()
  return { element: panel('History', list), add, keep }
}
