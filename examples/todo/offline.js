// A service worker that lets the page load without a network. It answers from its cache, and refreshes the cache for the next load.
const FILES = ['./', 'index.html', 'todo.js', 'login.js', 'online.js', 'http://127.0.0.1:7480/v1/replica.js']
const worker = /** @type {ServiceWorkerGlobalScope} */ (/** @type {unknown} */ (self))
const refresh = async () => (await caches.open('todo')).addAll(FILES)

worker.addEventListener('install', event => event.waitUntil(refresh()))
worker.addEventListener('fetch', event => {
  const { request } = event
  if (request.headers.has('authorization')) return
  event.respondWith(caches.match(request, { ignoreSearch: true, ignoreVary: true }).then(cached => cached ?? fetch(request)))
  if (request.mode === 'navigate') event.waitUntil(refresh().catch(() => {}))
})
