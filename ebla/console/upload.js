// @ts-check
// Uploads files into a folder, one after another. They continue while other pages of the console are open.

import { Refused, ask, filePath } from '/console/api.js'
import { field, make, note, panel, show, tick } from '/console/dom.js'
import { some } from '/console/words.js'

const EXISTS = 'The file exists. Select "Replace existing files" to replace it.'

/** The uploads that wait, run or have failed. */
const uploads = make('ul', { class: 'uploads', 'aria-label': 'Uploads' })

/** Refreshes the folder that was opened last. */
let refresh = () => {}

addEventListener('beforeunload', event => {
  if (uploads.querySelector('progress')) event.preventDefault()
})

/**
 * Sends a file. `fetch` reports no progress. Gives false if the upload was cancelled.
 * @param {string} path Below /v1.
 * @param {File} file
 * @param {{ replaces: boolean, bar: HTMLProgressElement, signal: AbortSignal }} options
 * @returns {Promise<boolean>}
 */
const send = (path, file, { replaces, bar, signal }) => new Promise((resolve, reject) => {
  if (signal.aborted) return resolve(false)
  const request = new XMLHttpRequest()
  request.open('PUT', `/v1/${path}`)
  request.responseType = 'json'
  if (!replaces) request.setRequestHeader('if-none-match', '*')
  request.upload.onprogress = ({ loaded }) => { bar.value = loaded }
  request.onabort = () => resolve(false)
  request.onerror = () => reject(new Error('The upload was interrupted. Try again.'))
  request.onload = () => {
    if (request.status === 200) return resolve(true)
    if (request.status === 401) document.dispatchEvent(new Event('stranger'))
    reject(request.status === 412 ? new Error(EXISTS) : new Refused(request.status, request.response ?? {}))
  }
  signal.addEventListener('abort', () => request.abort())
  request.send(file)
})

/**
 * Lists an upload. The result runs it, and tells whether the file was stored.
 * @param {string} bucket @param {string} path @param {File} file @param {boolean} replaces
 * @returns {() => Promise<boolean>}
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
  const run = async () => {
    // A browser would send the whole file before it reads the refusal.
    if (!replaces && await ask(filePath(bucket, path), { method: 'HEAD' }).catch(() => false)) throw new Error(EXISTS)
    return send(filePath(bucket, path), file, { replaces, bar, signal: cancelled.signal })
  }
  return () => run().then(isStored => {
    item.remove()
    return isStored
  }, error => {
    show(item, name, make('span', { class: 'failed', role: 'alert' }, error.message), make('button', { class: 'link', onclick: end }, 'Dismiss'))
    return false
  })
}

/**
 * @param {string} bucket
 * @param {string} folder
 * @param {() => void} done Called when the chosen files are through.
 * @returns {HTMLElement}
 */
export function uploader(bucket, folder, done) {
  refresh = done
  const [picker, replace] = [make('input', { id: 'upload', type: 'file', multiple: true }), tick('replace')]
  picker.addEventListener('change', async () => {
    const queue = [...picker.files].map(file => enqueue(bucket, folder + file.name, file, replace.checked))
    picker.value = ''
    let stored = 0
    for (const run of queue) stored += Number(await run())
    note(`${stored} of ${some(queue.length, 'file')} uploaded.`, stored === queue.length ? 'good' : 'bad')
    if (uploads.isConnected) refresh()
  })
  return panel('Upload', make('div', { class: 'row' }, field('Add files to this folder', picker), field('Replace existing files', replace)), uploads)
}
