// The calls that need the server: checking a token, images and search.
/** @import { User } from './login.js' */

/** Not SVG: at an object URL, its scripts could run with this page's origin. */
export const IMAGE_TYPES = ['image/png', 'image/jpeg', 'image/gif', 'image/webp', 'image/avif']

/** @param {User} user @param {string} path @param {RequestInit} [init] */
async function call({ token }, path, init) {
  const headers = { authorization: `Bearer ${token}` }
  const response = await fetch(`http://127.0.0.1:7480/v1/tables/${path}`, { ...init, headers }).catch(() => {
    throw new Error('The server is unreachable. Try again when you are online.')
  })
  if (!response.ok) throw new Error((await response.json()).message)
  return response
}

/** An image has the key of its item. @param {string} key */
const imagePath = key => `images/files/-?path=${encodeURIComponent(key)}`

/** @param {User} user */
export const checkToken = user => call(user, `todos/rows?limit=1&prefix=${encodeURIComponent(user.prefixes[0])}`)

/** Returns the image's hash. @param {User} user @param {string} key @param {File} file @returns {Promise<string>} */
export async function putImage(user, key, file) {
  if (!IMAGE_TYPES.includes(file.type)) throw new Error('Choose a PNG, JPEG, GIF, WebP or AVIF image.')
  return (await (await call(user, imagePath(key), { method: 'PUT', body: file })).json()).sha256
}

/** An `<img>` cannot send a token, so the page fetches the file. @param {User} user @param {string} key */
export async function imageUrl(user, key) {
  const blob = await (await call(user, imagePath(key))).blob()
  return IMAGE_TYPES.includes(blob.type) ? URL.createObjectURL(blob) : ''
}

/** @param {User} user @param {string} key */
export const deleteImage = (user, key) => call(user, imagePath(key), { method: 'DELETE' })

/** Returns the keys of the matching items. @param {User} user @param {string} prefix @param {string} query */
export async function search(user, prefix, query) {
  const body = JSON.stringify({ query, prefix, as_you_type: true, fresh: true, page_size: 1000 })
  /** @type {{ hits: { key: string }[] }} */
  const { hits } = await (await call(user, 'todos:search', { method: 'POST', body })).json()
  return new Set(hits.map(hit => hit.key))
}
