// @ts-check
// Uploads files into a folder, one after another. They continue while other pages of the console are open.

import { access, filePath, get } from '/console/api.js'
import { field, make, note, panel, problem, show, tick } from '/console/dom.js'
import { some } from '/console/words.js'
import { act } from '/console/write.js'

const EXISTS = 'The file exists. Select "Replace existing files" to replace it.'

/** The uploads that wait, run or have failed. */
const uploads = make('ul', { class: 'uploads', 'aria-label': 'Uploads' })

addEventListener('beforeunload', event => {
  if (uploads.querySelector('progress') && !access.signal.aborted) event.preventDefault()
})

/**
 * Lists an upload. The result runs it, and tells how it ended.
 * @param {string} bucket @param {string} path @param {File} file @param {boolean} replaces
 * @returns {() => Promise<'stored' | 'unknown' | 'failed' | 'ignored'>}
 */
function enqueue(bucket, path, file, replaces) {
  const cancelled = new AbortController()
  const [name, bar] = [make('span', { class: 'key' }, path), make('progress', { max: file.size || 1, value: 0, 'aria-label': path })]
  const end = () => {
    cancelled.abort()
    item.remove()
  }
  const item = make('li', {}, name, bar, make('button', { class: 'link', onclick: end }, 'Cancel'))
  uploads.append(item)
  const run = () => act('file.upload', [bucket, path, file.size, replaces], async send => {
    // A browser would send the whole file before it reads the refusal.
    if (!replaces && await get(`${filePath(bucket, path)}&describe=true`).catch(() => false)) throw new Error(EXISTS)
    const [headers, onprogress] = [replaces ? undefined : { 'if-none-match': '*' }, (/** @type {number} */ sent) => { bar.value = sent }]
    return send(filePath(bucket, path), { method: 'PUT', body: file, headers, isIdempotent: true, signal: cancelled.signal, onprogress })
  })
  return () => run().then(stored => {
    item.remove()
    return stored ? 'stored' : 'ignored'
  }, error => {
    show(item, name, problem(error.status === 412 ? new Error(EXISTS) : error), make('button', { class: 'link', onclick: end }, 'Dismiss'))
    // A file is stored only after its last byte.
    return error.isUnknown && (!cancelled.signal.aborted || bar.value >= file.size) ? 'unknown' : 'failed'
  })
}

/** @param {string} bucket @param {string} folder @returns {HTMLElement} */
export function uploader(bucket, folder) {
  const [picker, replace] = [make('input', { id: 'upload', type: 'file', multiple: true }), tick('replace')]
  picker.addEventListener('change', async () => {
    const queue = [...picker.files].map(file => enqueue(bucket, folder + file.name, file, replace.checked))
    picker.value = ''
    const ended = { stored: 0, unknown: 0, failed: 0, ignored: 0 }
    for (const run of queue) ended[await run()]++
    const { stored, unknown, failed, ignored } = ended
    const rest = unknown ? ` The outcome of ${unknown} is unknown.` : ''
    if (ignored < queue.length) note(`${stored} of ${some(queue.length - ignored, 'file')} uploaded.${rest}`, failed ? 'bad' : unknown ? 'warn' : 'good')
  })
  return panel('Upload', make('div', { class: 'row' }, field('Add files to this folder', picker), field('Replace existing files', replace)), uploads)
}
