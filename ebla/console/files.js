// @ts-check
// The files of a bucket by folder, and one file with its preview. Its bytes enter the page only through an <img>.

import { filePath, get, query, tablePath } from '/console/api.js'
import { confirmAction } from '/console/dialog.js'
import { factList, field, input, make, panel, quiet, reveal, show, submit, table } from '/console/dom.js'
import { live } from '/console/live.js'
import { page } from '/console/page.js'
import { uploader } from '/console/upload.js'
import { bytes, count, moment, timeOf } from '/console/words.js'

/** The types of images that the server sends as such. */
const IMAGE = /^image\/(png|jpeg|gif|webp|avif|svg\+xml)\s*(;|$)/i

/** A larger image has no preview. */
const PREVIEW_BYTES = 32 * 2 ** 20

/** @typedef {{ path: string, size: number, sha256: string, content_type: string, ts: string, meta?: Record<string, string> }} StoredFile */
/** @typedef {StoredFile | { folder: string }} Entry */

/** @param {string} bucket @param {string} prefix */
const address = (bucket, prefix) => `#/data?${new URLSearchParams({ table: bucket, prefix })}`

/** @param {string} bucket @param {string} folder */
function breadcrumbs(bucket, folder) {
  const links = [...folder.matchAll(/([^/]*)\//g)].map(({ 0: whole, 1: name, index }) =>
    [' / ', make('a', { href: address(bucket, folder.slice(0, index + whole.length)) }, name || '(empty)')])
  return make('nav', { class: 'crumbs key', 'aria-label': 'Folders' }, make('a', { href: address(bucket, '') }, bucket), links)
}

/** @param {string} bucket @param {string} folder @param {Entry[]} entries @param {(path: string) => void} choose */
function entryTable(bucket, folder, entries, choose) {
  /** @param {Entry} entry */
  const name = entry => 'folder' in entry
    ? make('a', { class: 'key', href: address(bucket, entry.folder) }, entry.folder.slice(folder.length))
    : make('button', { class: 'link key', onclick: () => choose(entry.path) }, entry.path.slice(folder.length) || '(empty)')
  /** @type {(cell: (file: StoredFile) => string, ofFolder?: string) => (entry: Entry) => string} */
  const ofFile = (cell, ofFolder = '') => entry => 'folder' in entry ? ofFolder : cell(entry)
  return table('Files', [
    ['Name', name],
    ['Size', ofFile(file => bytes(file.size)), 'number'],
    ['Type', ofFile(file => file.content_type, 'folder'), 'wide'],
    ['Stored', ofFile(file => moment(timeOf(file.ts))), 'wide'],
  ], entries)
}

/** @param {string} bucket @param {StoredFile} file */
function fileCard(bucket, file) {
  const path = filePath(bucket, file.path)
  const image = IMAGE.test(file.content_type) && file.size <= PREVIEW_BYTES && make('img', { class: 'preview', src: `/v1/${path}&sha256=${file.sha256}`, alt: 'Preview' })
  if (image) image.addEventListener('error', () => image.replaceWith(quiet('The image cannot be shown.')))
  const remove = () => confirmAction({
    control: 'file.delete',
    title: 'Delete file',
    intro: [make('span', { class: 'key' }, file.path), ' will be deleted, unless another client has replaced it.'],
    verb: 'Delete',
    run: (/** @type {import('/console/write.js').Send} */ send) => send(path, { method: 'DELETE', headers: { 'if-match': `"${file.sha256}"` }, isIdempotent: true })
      .then(() => 'File deleted.', error => Promise.reject(error.status === 412 ? new Error('Write conflict: another client has replaced or deleted the file, so nothing was changed.') : error)),
  })
  const facts = [['Size', `${count(file.size)} bytes`], ['Type', file.content_type || 'unknown'], ['Stored', moment(timeOf(file.ts))],
    ['SHA-256', make('code', {}, file.sha256)], ...Object.entries(file.meta ?? {})]
  return make('div', { class: 'card file' }, make('h3', { class: 'key' }, file.path), image, factList(facts),
    make('p', { class: 'buttons' }, make('a', { class: 'button', href: `/v1/${path}`, download: true }, 'Download'),
      make('button', { onclick: remove }, 'Delete file')))
}

/**
 * @param {HTMLElement} place
 * @param {string} bucket
 * @param {URLSearchParams} fields
 * @param {HTMLElement} chooser The field in which people choose another table.
 */
export function openFiles(place, bucket, fields, chooser) {
  const prefix = fields.get('prefix') ?? ''
  const folder = prefix.slice(0, prefix.lastIndexOf('/') + 1)
  const [typed, list, card] = [input('prefix', { value: prefix }), make('div', { class: 'waits' }), make('div', {}, quiet('Select a file.'))]
  /** @param {string} path */
  const choose = async path => {
    const read = () => get(`${filePath(bucket, path)}&describe=true`).catch(error => error.reason === 'FILE_NOT_FOUND' ? null : Promise.reject(error))
    await live(card, read, file => file ? fileCard(bucket, file) : quiet('The file is gone.'))
    reveal(card)
  }
  /** @param {Record<string, string | number>} more */
  const asked = more => `${tablePath(bucket)}/files${query({ prefix: encodeURIComponent(prefix), folders: true, ...more })}`
  /** @param {Entry} last */
  const behind = last => ({ after: encodeURIComponent('folder' in last ? last.folder : last.path) })
  /** @param {Entry[]} entries */
  const listed = entries => entryTable(bucket, folder, entries, choose)
  const refresh = () => page(list, asked, listed, { none: 'No files found.', behind })
  const go = () => typed.value === prefix ? refresh() : location.assign(address(bucket, typed.value))
  // The chooser leaves the address of the previous table, to which Back would return.
  history.replaceState(null, '', address(bucket, prefix))
  show(place,
    make('form', { class: 'row', onsubmit: submit(go) }, chooser, field('Path prefix', typed), make('button', {}, 'Show')),
    make('div', { class: 'two' },
      make('div', { class: 'stack' }, uploader(bucket, folder), panel('Files', breadcrumbs(bucket, folder), list)),
      make('div', { class: 'stack beside' }, panel('File details', card))))
  refresh()
}
