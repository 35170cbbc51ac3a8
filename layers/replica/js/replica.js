// Ebla's offline replica. replica.d.ts documents the API, and internal.d.ts the rest.
/** @import * as T from './internal.js' */

const MIB = 2 ** 20
const PAGE_SIZE = 24_000
const END = '\u0100' // above every key
const STORES = ['meta', 'pages', 'outbox', 'refused']
const EMPTY = { id: null, cursor: null, ts: null, settled: 0, after: '', pending: 0, conflicts: 0, head: 0, tail: 0 }
/** @type {T.States} */
const LASTING = { UNAUTHENTICATED: 'denied', PERMISSION_DENIED: 'denied', BAD_REQUEST: 'failed', WRONG_SHAPE: 'failed' }
const UNKNOWN = { reason: 'unknown', message: '' }
const RECONNECT = Symbol()

const failure = (message = '', reason = 'UNAVAILABLE') => Object.assign(new Error(message), { reason })

/** @type {T.check} */
const check = (ok, message, reason = 'BAD_REQUEST') => {
	if (!ok) throw failure(message, reason)
}

/** @type {T.sum} */
const sum = (items, of) => items.reduce((total, item) => (total + of(item)) % 2 ** 52, 0)

// Keys and values

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })
const ASCII = /^[ -~]*$/

/** @type {T.pack} */
function pack(data) {
	if (typeof data === 'string' && ASCII.test(data)) return data
	if (typeof data === 'string' && data.isWellFormed()) data = encoder.encode(data)
	check(data instanceof Uint8Array, 'not a well-formed string or a Uint8Array')
	return Array.from(data, byte => String.fromCharCode(byte)).join('')
}

/** @type {T.unpack} */
function unpack(key) {
	if (ASCII.test(key)) return key
	const bytes = new Uint8Array(key.length).map((_, at) => key.charCodeAt(at))
	try {
		return decoder.decode(bytes)
	} catch {
		return bytes
	}
}

/** @type {T.toWire} */
function toWire(key) {
	const data = unpack(key)
	return typeof data === 'string' ? data : { base64: btoa(key) }
}

/** @type {T.toKey} */
const toKey = wire => (typeof wire === 'string' ? pack(wire) : atob(wire.base64))

/** @type {T.decode} */
const decode = wire => (!wire || typeof wire === 'string' ? wire : 'counter' in wire ? BigInt(wire.counter) : unpack(toKey(wire)))

/** @type {T.int64} */
function int64(number) {
	check(number === BigInt.asIntN(64, number), 'a counter has 64 bits', 'COUNTER_OVERFLOW')
	return `${number}`
}

/** @type {T.draft} */
function draft(input, prefix) {
	const key = pack(input?.key)
	check(key && key.length <= 4096, 'a key has 1 to 4,096 bytes')
	check(key.startsWith(prefix), 'the key is outside of the prefix')
	check(key.slice(-24, -16) !== '\xffreplica', 'the key is reserved')
	/** @type {T.Op} */
	const op = { type: input.type, key: toWire(key) }
	if (input.type === 'add') {
		check(typeof input.delta === 'bigint' || Number.isSafeInteger(input.delta), 'delta must be an integer')
		return [key, { ...op, delta: int64(BigInt(input.delta)) }, false]
	}
	if (input.type === 'set') op.value = toWire(pack(input.value))
	else check(input.type === 'delete', 'unknown operation')
	const { base, overwrite } = input
	if (overwrite || base === undefined) return [key, op, !overwrite]
	op.base = typeof base === 'bigint' ? { counter: int64(base) } : base === null ? null : toWire(pack(base))
	return [key, op, false]
}

// Rows

/** @type {T.result} */
const result = request =>
	new Promise((resolve, reject) => {
		request.onsuccess = () => resolve(request.result)
		request.onerror = () => reject(request.error)
	})

/** @type {T.byKey} */
const byKey = (a, b) => (a[0] < b[0] ? -1 : +(a[0] > b[0]))

/** @type {T.pageOf} */
async function pageOf(tx, key) {
	const [json, end] = (await result(tx.pages.get(IDBKeyRange.lowerBound(key, true)))) ?? ['[]', END]
	return [JSON.parse(json), end]
}

/** @type {T.rowOf} */
const rowOf = async (tx, key) => (await pageOf(tx, key))[0].find(row => row[0] === key) ?? [key, null, 0]

/** @type {T.rowsOf} */
async function* rowsOf(tx, from, to = END) {
	while (from < to) {
		const [rows, end] = await pageOf(tx, from)
		yield* rows.filter(([key]) => key >= from && key < to)
		from = end
	}
}

/** @type {T.patch} */
async function patch(tx, items, apply) {
	items = items.toSorted(byKey)
	for (let next = 0; next < items.length; ) {
		const [old, end] = await pageOf(tx, items[next][0])
		const page = new Map(old.map(row => [row[0], row]))
		for (; items[next]?.[0] < end; next++) {
			const [key] = items[next]
			const row = page.get(key) ?? [key, null, 0]
			apply(row, items[next])
			page.set(key, row)
			tx.keys.add(key)
		}
		const rows = [...page.values()].filter(row => row[1] !== null || row[3]).sort(byKey)
		const texts = rows.map(row => JSON.stringify(row))
		const save = (from = 0, to = rows.length) => {
			const part = texts.slice(from, to)
			const key = rows[to]?.[0] ?? end
			if (part.length === 1 || sum(part, text => text.length) < PAGE_SIZE) return tx.pages.put([`[${part}]`, key], key)
			save(from, (from + to) >> 1)
			save((from + to) >> 1, to)
		}
		if (rows.length) save()
		else tx.pages.delete(end)
	}
}

/** @type {T.shown} */
function shown([, synced, , overlay]) {
	const value = overlay?.fixed ? overlay.value : synced
	if (!overlay || overlay.ops === overlay.fixed) return value
	const count = decode(value) ?? 0n
	return typeof count === 'bigint' ? { counter: `${BigInt.asIntN(64, count + BigInt(overlay.delta))}` } : value
}

// The outbox

/** @type {T.append} */
async function append(tx, drafts) {
	await patch(tx, drafts, (row, [, op, needsBase]) => {
		if (needsBase) op.base = shown(row)
		const old = row[3] ?? { ops: 0, fixed: 0, value: null, delta: '0' }
		const ops = old.ops + 1
		if (op.delta) {
			const count = decode(shown(row)) ?? 0n
			check(typeof count === 'bigint', 'the row is not a counter', 'NOT_A_COUNTER')
			int64(count + BigInt(op.delta))
			row[3] = { ...old, ops, delta: `${BigInt(old.delta) + BigInt(op.delta)}` }
		} else row[3] = { ops, fixed: ops, value: op.value ?? null, delta: '0' }
	})
	const ops = drafts.map(([, op]) => op)
	const end = tx.tail + encoder.encode(JSON.stringify(ops)).length
	check(end - tx.tail <= 28 * MIB, 'the write exceeds 28 MiB of JSON')
	check(end - tx.head <= 1024 * MIB, 'the outbox is full', 'LIMIT_REACHED')
	const name = crypto.getRandomValues(new Uint8Array(32)).reduce((hex, n) => hex + (n % 16).toString(16), '')
	const number = tx.settled + ++tx.pending
	tx.outbox.put({ number, name, ops, end }, tx.tail)
	tx.tail = end
	return number
}

/** @type {T.writesOf} */
const writesOf = async (tx, count, from = tx.head, size = Infinity) =>
	count > 0 && from < tx.tail ? result(tx.outbox.getAll(IDBKeyRange.bound(from, from + size), count)) : []

/** @type {T.settle} */
async function settle(tx, writes, { pruned, refused }) {
	for (const { number, name, ops, end } of writes) {
		Object.assign(tx, { settled: number, after: name, head: end, pending: tx.pending - 1 })
		const refusal = number <= pruned ? UNKNOWN : refused.find(each => each.number === number)
		if (!refusal) continue
		tx.refused.put({ ...refusal, number, ops }, number)
		tx.conflicts++
	}
	tx.outbox.delete(IDBKeyRange.upperBound(tx.head, true))
	await patch(tx, writes.flatMap(redraft), (row, [, op]) => {
		const overlay = row[3]
		if (!overlay || --overlay.ops === 0) row.length = 3
		else if (overlay.fixed) overlay.fixed--
		else overlay.delta = `${BigInt(overlay.delta) - BigInt(op.delta ?? 0)}`
	})
}

/** @type {T.redraft} */
const redraft = ({ ops }) => ops.map(op => [toKey(op.key), op, 'base' in op])

/** @type {T.applyReceipt} */
async function applyReceipt(tx, receipt) {
	if (receipt) {
		if (receipt.name === tx.after) return {}
		const pushed = receipt.number - tx.settled
		const writes = await writesOf(tx, pushed)
		if (writes[pushed - 1]?.name === receipt.name) {
			await settle(tx, writes, receipt)
			return { pushed }
		}
		tx.after = receipt.name
		if (pushed < 0) return { rewound: true }
	}
	await settle(tx, await writesOf(tx, tx.pending), { pruned: Infinity, refused: [] })
	tx.id = null
	tx.after = ''
	return { lost: true }
}

/** @type {T.compare} */
async function compare(tx, digests, staged) {
	const from = toKey(digests.from)
	const ends = digests.ranges.map(([end]) => (end === null ? END : toKey(end)))
	const merged = new Map()
	for await (const row of rowsOf(tx, from, ends.at(-1))) merged.set(row[0], row)
	for (const row of staged.filter(rows => rows[rows.length - 1]?.[0] >= from).flat()) merged.set(row[0], row)
	const all = [...merged.values()].filter(([key, value]) => key >= from && value !== null).sort(byKey)
	let [next, room] = [0, MIB]
	return ends.flatMap((end, index) => {
		const rows = []
		while (all[next]?.[0] < end) rows.push(all[next++])
		if (sum(rows, row => row[2]) === digests.ranges[index][1]) return []
		const size = sum(rows, ([key]) => key.length + 32)
		if (size > room) staged.push(rows.splice(0).map(([key]) => [key, null, 0]))
		else room -= size
		return [[index, rows.map(([key, , hash]) => [toWire(key), hash])]]
	})
}

/** @type {T.scan} */
async function scan(tx, { prefix = '', from = '', to, limit = Infinity } = {}) {
	const start = [pack(prefix), pack(from)].sort()[1]
	const end = [pack(prefix) + END, to === undefined ? END : pack(to)].sort()[0]
	const rows = []
	for await (const row of rowsOf(tx, start, end)) {
		if (rows.length >= limit) break
		const value = decode(shown(row))
		if (value !== null) rows.push({ key: unpack(row[0]), value })
	}
	return rows
}

/** @param {T.Tx} tx */
async function conflictsOf(tx) {
	const conflicts = []
	for (const { number, reason, message, ops } of await result(tx.refused.getAll())) {
		const rows = []
		for (const [key, { base, value = null, delta }] of redraft({ ops })) {
			const theirs = decode((await rowOf(tx, key))[1])
			rows.push({ key: unpack(key), base: base && decode(base), mine: decode(value), theirs, ...(delta && { delta: BigInt(delta) }) })
		}
		conflicts.push({ conflict: number, reason, message, rows })
	}
	return conflicts
}

/** @type {T.resolve} */
async function resolve(tx, number, keep) {
	check(keep === 'mine' || keep === 'theirs', 'keep mine or theirs')
	const conflict = await result(tx.refused.get(number))
	check(conflict, 'no such conflict', 'RECORD_NOT_FOUND')
	tx.refused.delete(number)
	tx.conflicts--
	if (keep === 'mine') await append(tx, redraft(conflict))
}

/** @type {T.statusOf} */
function statusOf({ pending, conflicts, ts, error, wentBack }) {
	const state = error ? (LASTING[error.reason] ?? 'offline') : !ts ? 'new' : pending ? 'pending' : 'synced'
	return { state, pending, conflicts, ts, error, wentBack }
}

/** @type {T.lock} */
const lock = async (name, options, work) => navigator.locks?.request(name, options, work) ?? work()

// The replica

/** @type {typeof T.open} */
export async function open({ table, url = new URL(import.meta.url).origin, token, readOnly = false, live = true, ...options }) {
	const prefix = pack(options.prefix)
	const urls = [url].flat()
	check(table && urls.length, 'table and url are required')
	const scope = `ebla${readOnly ? '-read-only' : ''}:${table}:${prefix}`
	const { name = scope } = options
	const closing = new AbortController()
	const { signal } = closing
	const channel = new BroadcastChannel(name)
	const listeners = new Set().add(() => flush())
	/** @type {Set<T.Sync>} */
	const syncs = new Set()
	/** @type {?Promise<IDBDatabase>} */
	let database
	let [failures, delay, urgent, leading] = [0, 0, true, false]
	let wake = () => {}
	let flush = () => {}
	let hangUp = () => {}

	async function openDatabase() {
		const request = indexedDB.open(name, 1)
		request.onupgradeneeded = () => STORES.map(store => request.result.createObjectStore(store))
		const db = await result(request)
		db.onclose = db.onversionchange = () => {
			db.close()
			database = null
			hangUp()
		}
		return db
	}

	const announce = (change = {}) => [...listeners].map(async listener => listener(change))
	channel.onmessage = event => announce(event.data)

	/** @type {T.transact} */
	const transact = mode => async work => {
		signal.throwIfAborted()
		database = database?.catch(openDatabase) ?? openDatabase()
		const tx = (await database).transaction(STORES, mode, { durability: 'strict' })
		const [meta, pages, outbox, refused] = STORES.map(store => tx.objectStore(store))
		try {
			const keys = new Set()
			const state = { __proto__: { keys, pages, outbox, refused }, ...EMPTY, scope, ...(await result(meta.get(0))) }
			check(state.scope === scope, `${name} holds another replica`)
			const value = await work(state)
			if (mode === 'readonly') return value
			meta.put(state, 0)
			await new Promise((oncomplete, onabort) => Object.assign(tx, { oncomplete, onabort }))
			const change = { keys: [...keys].map(unpack), status: statusOf(state) }
			channel.postMessage(change)
			announce(change)
			return value
		} catch (error) {
			if (tx.error) throw failure(`${tx.error}`, tx.error.name === 'QuotaExceededError' ? 'DISK_FULL' : 'INTERNAL')
			tx.abort()
			throw error
		}
	}
	const read = transact('readonly')
	const modify = transact('readwrite')

	/** @type {T.converse} */
	async function converse(stop) {
		const expect = (ms = 0) => setTimeout(() => stop.abort(failure('no answer', 'TIMED_OUT')), ms)
		let timer = expect(10_000)
		const secret = typeof token === 'function' ? await token() : token
		stop.signal.throwIfAborted()
		const server = urls[failures % urls.length].replace(/^http(.*?)\/?$/, 'ws$1')
		const socket = new WebSocket(`${server}/v1/tables/${encodeURIComponent(table)}/replica`)
		const send = (type = '', fields = {}) => socket.send(JSON.stringify({ type, ...fields }))
		/** @type {T.Row[][]} */
		const staged = []
		/** @type {?string} */
		let id
		/** @type {T.Write=} */
		let sent
		let [ready, queue] = [false, Promise.resolve()]

		/** @param {() => void} step */
		const enqueue = step => {
			queue = queue.then(() => (stop.signal.aborted ? undefined : step())).catch(error => stop.abort(error))
		}

		/** @param {T.Tx} tx */
		async function push(tx) {
			const { settled, head } = tx
			while (ready && tx.id === id) {
				const last = sent && sent.number > settled ? sent : { number: settled, name: tx.after, end: head }
				if (last.end - head >= 8 * MIB) return
				const writes = await writesOf(tx, Math.min(500, settled + 1000 - last.number), last.end, MIB)
				if (!writes.length) return
				send('push', { after: last.name, settled, writes: writes.map(({ end, ...write }) => write) })
				sent = writes.at(-1)
			}
		}

		/** @param {T.Update} update */
		async function store({ since, cursor, ts, receipt, resynced, went_back }) {
			const rows = staged.splice(0).flat()
			const { pushed = 0, rewound, settled, pending, conflicts, lost } = await modify(async tx => {
				if (tx.cursor !== since || tx.id !== id) throw RECONNECT
				await patch(tx, rows, Object.assign)
				const outcome = readOnly ? {} : await applyReceipt(tx, receipt)
				if (went_back || outcome.rewound) tx.wentBack = ts
				Object.assign(tx, { cursor, ts, error: undefined })
				return { ...outcome, ...tx }
			})
			if (rewound) sent = undefined
			if (pushed || !pending) delay = 0
			ready = true
			for (const sync of syncs) {
				const { tally } = sync
				tally.pushed += pushed
				tally.pulled += rows.length
				tally.resynced ||= resynced
				tally.wentBack ||= rewound ?? went_back
				if (stop.signal.aborted || (pending && settled < sync.goal)) continue
				syncs.delete(sync)
				sync.resolve({ ...tally, pending, conflicts, ts })
			}
			if (lost || !(live || syncs.size)) throw RECONNECT
		}

		/** @param {T.Message} message */
		async function receive(message) {
			if (message.type === 'error') throw failure(message.message, message.reason)
			if (message.type === 'ping') flush()
			if (message.type === 'digests') send('have', { ranges: await read(tx => compare(tx, message, staged)) })
			if (message.type === 'welcome' && !id) {
				id = message.id
				await modify(tx => (tx.id ??= id))
			}
			if (message.type !== 'update') return
			/** @type {T.Row[]} */
			const rows = message.rows.map(([key, value, hash]) => [toKey(key), value, hash])
			for (const key of message.deleted) rows.push([toKey(key), null, 0])
			staged.push(rows.sort(byKey))
			if (!message.more) await store(message)
			send('ack')
		}

		/** @param {T.Tx} tx */
		function hello(tx) {
			id = tx.id
			send('hello', { version: 1, prefix: toWire(prefix), id, cursor: tx.cursor, read_only: readOnly, token: secret })
		}

		flush = () => enqueue(() => read(push))
		socket.onopen = () => enqueue(() => read(hello))
		socket.onclose = () => enqueue(() => stop.abort(failure(`no connection to ${server}`)))
		socket.onmessage = event => {
			clearTimeout(timer)
			timer = expect(75_000)
			enqueue(() => receive(JSON.parse(event.data)))
		}
		stop.signal.addEventListener('abort', () => socket.close())
	}

	async function connect(steal = false) {
		const stop = new AbortController()
		hangUp = () => stop.abort(RECONNECT)
		const stopped = new Promise(resolve => (stop.signal.onabort = resolve))
		await lock(name, steal ? { steal } : { signal: stop.signal }, () => {
			leading = true
			converse(stop).catch(error => stop.abort(error))
			return stopped
		}).catch(hangUp)
		leading = false
		if (stop.signal.reason === RECONNECT) return
		const { reason = 'UNAVAILABLE', message } = stop.signal.reason
		const failed = [...syncs].filter(sync => !--sync.tries)
		failures++
		await modify(tx => (tx.error = { reason, message })).catch(() => {})
		for (const sync of failed) if (syncs.delete(sync)) sync.reject(failure(message, reason))
		return LASTING[reason]
	}

	async function run() {
		while (!signal.aborted) {
			const steal = urgent || syncs.size > 0
			urgent = false
			const state = live || syncs.size ? await connect(steal) : 'idle'
			if (urgent) continue
			delay = Math.min(2 * delay + 100, 30_000)
			await new Promise(resolve => {
				wake = () => resolve(0)
				if (!state || syncs.size || (state === 'denied' && typeof token === 'function')) setTimeout(wake, delay * Math.random())
			})
		}
	}

	// Steals the lock, since its holder may be frozen.
	function takeOver() {
		urgent = true
		delay = 0
		hangUp()
		wake()
	}

	async function sync() {
		const goal = await read(tx => tx.settled + tx.pending)
		return new Promise((resolve, reject) => {
			signal.throwIfAborted()
			syncs.add({ goal, resolve, reject, tries: urls.length, tally: { pushed: 0, pulled: 0, resynced: false, wentBack: false } })
			takeOver()
		})
	}

	/** @type {T.Replica['write']} */
	async function write(ops) {
		check(!readOnly, 'the replica is read-only', 'READ_ONLY')
		check(ops?.length && ops.length <= 1000, 'a write has 1 to 1,000 operations')
		const drafts = ops.map(op => draft(op, prefix))
		check(sum(drafts, ([key, op]) => key.length + toKey(op.value ?? '').length) <= 4 * MIB, 'the write exceeds 4 MiB')
		return modify(tx => append(tx, drafts))
	}

	await read(() => {})
	navigator.storage?.persist?.()
	for (const type of ['online', 'offline']) addEventListener(type, takeOver, { signal })
	addEventListener('focus', () => leading || takeOver(), { signal })
	addEventListener('freeze', () => hangUp(), { signal, capture: true })
	run()

	return {
		write,
		changes(listener) {
			listeners.add(listener)
			return () => listeners.delete(listener)
		},
		set: (key, value, condition) => write([{ ...condition, type: 'set', key, value }]),
		delete: (key, condition) => write([{ ...condition, type: 'delete', key }]),
		add: (key, delta) => write([{ type: 'add', key, delta }]),
		get: key => read(async tx => decode(shown(await rowOf(tx, pack(key))))),
		status: () => read(statusOf),
		scan: range => read(tx => scan(tx, range)),
		conflicts: () => read(conflictsOf),
		resolve: (number, keep) => modify(tx => resolve(tx, number, keep)),
		sync: () => lock(`${name}:sync`, {}, sync),
		async close() {
			closing.abort(failure('the replica is closed', 'BAD_REQUEST'))
			hangUp()
			listeners.clear()
			channel.onmessage = null
			for (const sync of syncs) sync.reject(signal.reason)
			await database?.then(db => db.close())
		},
	}
}
