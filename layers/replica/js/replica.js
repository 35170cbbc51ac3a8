// Ebla's offline replica. replica.d.ts documents the API, and internal.d.ts the rest.
/** @import * as T from './internal.js' */

const MIB = 2 ** 20
const PAGE_SIZE = 24_000
const END = '\u0100' // above every key
const STORES = ['meta', 'pages', 'outbox', 'refused']
const EMPTY = { id: null, cursor: null, ts: null, settled: 0, after: '', pending: 0, conflicts: 0, head: 0, tail: 0, historyFrom: 0, historyOps: 0 }
/** @type {T.States} */
const LASTING = { UNAUTHENTICATED: 'denied', PERMISSION_DENIED: 'denied', BAD_REQUEST: 'failed', WRONG_SHAPE: 'failed', READ_ONLY: 'failed', TABLE_NOT_FOUND: 'failed' }
const UNKNOWN = { reason: 'unknown', message: '' }
const LOST = { reason: 'lost', message: 'the table has lost this synced write' }
const HISTORY_OPS = 100_000
const UNLISTED = 1e12
const SILENCE_MS = 75_000
const SLOWEST_BYTES_PER_MS = 4
const LONG_VALUE = 256
const RENEWAL_TRIES = 20
const RENEWAL_PAUSE_MS = 250
const RECONNECT = Symbol()
const OPTIONS = ['table', 'prefix', 'url', 'token', 'readOnly', 'name', 'live', 'formerTables']
const CONDITION = ['base', 'overwrite']
/** @type {T.OptionType} */
const FLAG = ['a boolean', value => typeof value === 'boolean']
/** @type {Record<string, T.OptionType | undefined>} */
const OPTION_TYPES = {
	live: FLAG,
	readOnly: FLAG,
	overwrite: FLAG,
	formerTables: ['an array', Array.isArray],
	limit: ['a number, 0 or more', value => Number(value) >= 0],
	token: ['a string or a function', value => value instanceof Promise || ['string', 'function'].includes(typeof value)],
}

const failure = (message = '', reason = 'UNAVAILABLE') => Object.assign(new Error(message), { reason })

/** @type {T.check} */
const check = (ok, message, reason = 'BAD_REQUEST') => {
	if (!ok) throw failure(message, reason)
}

/** @type {T.checkOptions} */
function checkOptions(options, known) {
	check(options && typeof options === 'object', `give an object with ${known.join(', ')}`)
	for (const [name, value] of Object.entries(options)) {
		if (value === undefined) continue
		check(known.includes(name), `unknown option ${JSON.stringify(name)}: use ${known.join(', ') || 'none'}`)
		const [kind, fits] = OPTION_TYPES[name] ?? []
		check(!fits || value === null || fits(value), `${name} must be ${kind}`)
	}
	return options
}

/** @type {T.withoutOptions} */
const withoutOptions = call => async (...args) => {
	const extra = args[call.length]
	if (extra?.constructor === Object) checkOptions(extra, [])
	return call(...args)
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

/** @type {T.sizeOf} */
const sizeOf = (wire = '') => (typeof wire === 'string' ? encoder.encode(wire) : atob(wire.base64)).length

/** @type {T.decode} */
const decode = wire => (!wire || typeof wire === 'string' ? wire : 'counter' in wire ? BigInt(wire.counter) : unpack(toKey(wire)))

/** @type {T.encode} */
const encode = value => (typeof value === 'bigint' ? { counter: int64(value) } : value === null ? null : toWire(pack(value)))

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
	checkOptions(input, ['type', 'key', ...(input.type === 'add' ? ['delta'] : input.type === 'delete' ? CONDITION : ['value', ...CONDITION])])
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
	op.base = encode(base)
	return [key, op, false]
}

// Rows

/** @type {T.result} */
const result = request =>
	new Promise((resolve, reject) => {
		request.onsuccess = () => resolve(request.result)
		request.onerror = () => reject(request.error)
	})

/** @type {T.section} */
const section = (name, last = []) => IDBKeyRange.bound([name], [name, last])

/** @type {T.same} */
const same = (a, b) => JSON.stringify(a) === JSON.stringify(b)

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
	/** @type {T.Applied[]} */
	const applied = []
	for (const { number, name, ops, end } of writes) {
		Object.assign(tx, { settled: number, after: name, head: end, pending: tx.pending - 1 })
		const refusal = number <= pruned ? UNKNOWN : refused.find(each => each.number === number)
		if (refusal) await addConflict(tx, { ...refusal, number, ops })
		else for (const op of ops) applied.push([toKey(op.key), number, op.delta])
		if (!refusal) tx.accepted.push({ number, ops })
	}
	await remember(tx, applied)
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

/** @type {T.handledBy} */
async function handledBy(tx, receipt) {
	if (!receipt || receipt.name === tx.after) return receipt && []
	const count = receipt.number - tx.settled
	const writes = await writesOf(tx, count)
	return writes[count - 1]?.name === receipt.name ? writes : null
}

/** @type {T.applyReceipt} */
async function applyReceipt(tx, receipt) {
	const writes = await handledBy(tx, receipt)
	if (receipt && writes) {
		if (writes.length) await settle(tx, writes, receipt)
		return { pushed: writes.length }
	}
	if (receipt && isBehind(tx, receipt)) {
		tx.after = receipt.name
		return { rewound: true }
	}
	await settle(tx, await writesOf(tx, tx.pending), { pruned: Infinity, refused: [] })
	Object.assign(tx, { id: null, after: '', historyFrom: tx.settled })
	return { lost: true }
}

// Writes that the table lost

/** @type {T.remember} */
async function remember(tx, applied) {
	if (!applied.length) return
	tx.historyOps += applied.length
	tx.meta.put(applied, ['history', tx.historyOps])
	if (tx.historyOps <= HISTORY_OPS) return
	const oldest = section('history', tx.historyOps - HISTORY_OPS)
	for (const ops of await result(tx.meta.getAll(oldest))) tx.historyFrom = Math.max(tx.historyFrom, ops.at(-1)[1])
	tx.meta.delete(oldest)
}

/** @type {T.rescue} */
async function rescue(tx, before, loss, kept) {
	const history = (await result(tx.meta.getAll(section('history')))).flat()
	const listed = tx.historyFrom <= kept
	tx.meta.delete(section('history'))
	await remember(tx, history.filter(op => op[1] <= kept))
	const lost = new Map()
	for (const [key, number, delta] of history) {
		const [, added] = lost.get(key) ?? [0, 0n]
		if (number > kept) lost.set(key, [number, listed && delta && added !== null ? BigInt.asIntN(64, added + BigInt(delta)) : null])
	}
	let last = Math.max(UNLISTED, Number((await result(tx.refused.getAllKeys())).at(-1) ?? 0))
	if (!listed) for (const [key, mine] of before) if (mine !== null && !lost.has(key)) lost.set(key, [++last, null])
	const writes = new Map()
	for (const [key, [number, added]] of [...lost].sort(byKey)) {
		const [, base] = await rowOf(tx, key)
		const mine = before.has(key) ? before.get(key) : base
		const differs = !same(mine, base) && (loss !== 'moved' || base === null)
		if (added === 0n || !(differs || (added && loss === 'above'))) continue
		const count = decode(mine ?? null)
		// Without a receipt, a counter that exists may include some of the adds.
		const adds = added && (loss === 'above' || base === null)
		const delta = adds ? added : typeof count === 'bigint' ? count : null
		const ops = writes.get(number) ?? []
		if (!adds) ops.push({ key: toWire(key), base, ...(mine === null || delta !== null ? { type: 'delete' } : { type: 'set', value: mine }) })
		if (delta !== null) ops.push({ type: 'add', key: toWire(key), delta: `${delta}` })
		writes.set(number, ops)
	}
	for (const [number, ops] of writes) await addConflict(tx, { ...LOST, number, ops })
}

// Updates

/** @type {T.isBehind} */
const isBehind = (tx, receipt) => !!receipt && receipt.name !== tx.after && receipt.number < tx.settled

/** @type {T.resumeAt} */
function resumeAt(tx, cursor, staged) {
	if (!tx.resume) tx.meta.delete(section('saved'))
	const count = (tx.resume?.count ?? 0) + 1
	tx.meta.put(JSON.stringify(staged), ['saved', count])
	tx.resume = { since: tx.cursor, cursor, count, stamp: Math.random() }
	return tx.resume.stamp
}

/** @type {T.finish} */
async function finish(tx, rows, { cursor, ts, receipt, went_back }) {
	const [behind, moved] = [isBehind(tx, receipt), tx.cursor === '']
	const before = new Map()
	const atRisk = tx.settled > 0 && (behind || moved || went_back)
	await patch(tx, rows, (row, item) => {
		if (atRisk && !before.has(row[0]) && !same(row[1], item[1])) before.set(row[0], row[1])
		Object.assign(row, item)
	})
	if (tx.historyTo !== tx.settled) tx.historyFrom = tx.settled
	// Only a receipt that follows a settled write proves that the table has the earlier ones.
	if (atRisk && !(tx.after && (await handledBy(tx, receipt)))) {
		await rescue(tx, before, behind ? 'above' : moved ? 'moved' : 'unknown', (behind && receipt?.number) || 0)
	}
	const outcome = tx.id ? await applyReceipt(tx, receipt) : {}
	if (tx.conflicts) await mergeConflicts(tx)
	if (went_back || behind) tx.wentBack = ts
	if (tx.resume) tx.meta.delete(section('saved'))
	Object.assign(tx, { cursor, ts, error: undefined, resume: undefined, historyTo: tx.settled })
	return outcome
}

/** @type {T.compare} */
async function compare(tx, digests, saved, staged) {
	const from = toKey(digests.from)
	const ends = digests.ranges.map(([end]) => (end === null ? END : toKey(end)))
	const merged = new Map()
	for await (const row of rowsOf(tx, from, ends.at(-1))) merged.set(row[0], row)
	const overlapping = [...saved, ...staged].filter(rows => rows[rows.length - 1]?.[0] >= from && rows[0][0] < ends[ends.length - 1])
	for (const row of overlapping.flat()) merged.set(row[0], row)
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
async function scan(tx, range = {}) {
	const { prefix = '', from = '', to, limit = Infinity } = checkOptions(range, ['prefix', 'from', 'to', 'limit'])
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

// Checksums in place of values

/** @type {T.checksum} */
async function checksum(wire) {
	const value = decode(wire ?? null)
	const bytes = typeof value === 'string' ? encoder.encode(value) : value
	if (!(bytes instanceof Uint8Array) || bytes.length < LONG_VALUE) return
	const digest = new Uint8Array(await crypto.subtle.digest('SHA-256', bytes.slice()))
	return digest.reduce((hex, byte) => hex + byte.toString(16).padStart(2, '0'), '')
}

/** @type {T.unchangedOf} */
async function unchangedOf(tx, ops) {
	const unchanged = new Set()
	for (const op of ops.filter(({ value }) => sizeOf(value) >= LONG_VALUE)) {
		const [, synced, , overlay] = await rowOf(tx, toKey(op.key))
		if (overlay?.fixed === 1 && leaves(op, synced)) unchanged.add(op)
	}
	return unchanged
}

/** @type {T.shorten} */
async function shorten(ops, unchanged) {
	const known = new Set()
	for (const op of ops) {
		const [base, value] = await Promise.all([op.base, op.value].map(checksum))
		known.add(base)
		if (base) Object.assign(op, { base: undefined, base_sha256: base })
		if (value && (known.has(value) || unchanged.has(op))) Object.assign(op, { value: undefined, value_sha256: value })
		known.add(value)
	}
}

/** @type {T.versionsOf} */
async function versionsOf(tx, offers) {
	const versions = new Map()
	let rewritten = false
	for (const [wire] of offers) {
		const [key, synced, , overlay] = await rowOf(tx, toKey(wire))
		versions.set(key, [overlay?.value, synced])
		rewritten ||= (overlay?.fixed ?? 0) > 1
	}
	if (rewritten) for (const [key, op] of (await writesOf(tx, 1000, tx.head, 9 * MIB)).flatMap(redraft)) versions.get(key)?.push(op.value)
	return versions
}

/** @type {T.accept} */
async function accept([wire, wanted, hash], versions) {
	const key = toKey(wire)
	for (const value of versions.get(key) ?? []) if (value && (await checksum(value)) === wanted) return [[key, value, hash]]
	return []
}

// Conflicts

/** @type {T.leaves} */
const leaves = (op, value) => !!op && !op.delta && same(op.value ?? null, value)

/** @type {T.seenOf} */
const seenOf = (tx, key) => result(tx.meta.get(['seen', key]))

/** @type {T.see} */
const see = (tx, key, value) => tx.meta.put(value, ['seen', key])

/** @type {T.addConflict} */
async function addConflict(tx, conflict) {
	tx.refused.put(conflict, conflict.number)
	tx.conflicts++
	for (const [key] of redraft(conflict)) if ((await seenOf(tx, key)) === undefined) see(tx, key, (await rowOf(tx, key))[1])
}

/** @type {T.fold} */
function fold(edits) {
	/** @type {Map<T.Key, T.Edit[]>} */
	const rows = new Map()
	for (const { key, op, size } of edits) {
		let row = rows.get(key) ?? []
		const [first, last, next] = [row[0]?.op, row.at(-1)?.op, { ...op }]
		if (!op.delta && first?.base !== undefined) next.base = first.base
		if (!op.delta || last?.type === 'set') row = []
		else if (last?.delta) {
			const total = BigInt(last.delta) + BigInt(op.delta)
			if (total === BigInt.asIntN(64, total)) [row, next.delta] = [row.slice(0, -1), `${total}`]
		}
		rows.set(key, [...row, { key, op: next, size }])
	}
	return [...rows.values()].flat()
}

/** @type {T.absorb} */
function absorb(group, owners) {
	const earlier = [...new Set(group.edits.flatMap(({ key }) => owners.get(key) ?? []))].filter(old => !old.closed).sort((a, b) => a.number - b.number)
	const edits = fold([...earlier, group].flatMap(each => each.edits))
	if (earlier.length && (group.closed || edits.length > 1000 || sum(edits, edit => edit.size) > 4 * MIB)) {
		for (const old of earlier) old.closed = true
	} else {
		Object.assign(group, { edits, changed: earlier.length > 0 || edits.length < group.edits.length })
		for (const old of earlier) {
			if (group.reason === 'changed' || old.reason === 'unknown') Object.assign(group, { reason: old.reason, message: old.message })
			Object.assign(old, { edits: [], changed: true })
		}
	}
	for (const { key } of group.edits) owners.set(key, group)
}

/** @type {T.merge} */
function merge(writes) {
	/** @type {Map<T.Key, T.Group>} */
	const owners = new Map()
	const groups = []
	const age = ({ number = 0 }) => (number > UNLISTED ? 0 : number)
	for (const write of writes.sort((a, b) => age(a) - age(b))) {
		if ('reason' in write) {
			const edits = redraft(write).map(([key, op]) => ({ key, op, size: key.length + sizeOf(op.value) }))
			const closed = write.reason === 'lost' || (write.reason === 'unknown' && write.ops.some(op => op.delta))
			const group = { ...write, edits, closed, changed: false }
			absorb(group, owners)
			groups.push(group)
			continue
		}
		for (const [key, { base }] of redraft(write)) {
			const owner = owners.get(key)
			if (!owner || !leaves(owner.edits.findLast(edit => edit.key === key)?.op, base)) continue
			Object.assign(owner, { edits: owner.edits.filter(edit => edit.key !== key), changed: true })
			owners.delete(key)
		}
	}
	return groups
}

/** @type {T.mergeConflicts} */
async function mergeConflicts(tx) {
	const seen = /** @type {string[][]} */ (await result(tx.meta.getAllKeys(section('seen'))))
	if (!seen.some(([, key]) => tx.keys.has(key))) return
	for (const { number, reason, message, edits, changed } of merge([...(await result(tx.refused.getAll())), ...tx.accepted])) {
		let agreed = changed || edits.some(({ key }) => tx.keys.has(key))
		for (const { key, op } of edits) agreed &&= leaves(op, (await rowOf(tx, key))[1])
		if (agreed) removeConflict(tx, number)
		else if (changed) tx.refused.put({ number, reason, message, ops: edits.map(edit => edit.op) }, number)
	}
}

/** @type {T.removeConflict} */
function removeConflict(tx, number) {
	tx.refused.delete(number)
	if (!--tx.conflicts) tx.meta.delete(section('seen'))
}

/** @type {T.conflictsOf} */
async function conflictsOf(tx, unseen) {
	const conflicts = []
	for (const { number, reason, message, ops } of await result(tx.refused.getAll())) {
		const rows = []
		for (const [key, { base, value = null, delta }] of redraft({ ops })) {
			const [, theirs] = await rowOf(tx, key)
			if (!same(theirs, await seenOf(tx, key))) unseen.set(key, theirs)
			rows.push({ key: unpack(key), base: base && decode(base), mine: decode(value), theirs: decode(theirs), ...(delta && { delta: BigInt(delta) }) })
		}
		conflicts.push({ conflict: number, reason, message, rows })
	}
	return conflicts.sort((a, b) => +(b.conflict > UNLISTED) - +(a.conflict > UNLISTED))
}

/** @type {T.resolve} */
async function resolve(tx, { conflict: number, rows }, keep) {
	check(keep === 'mine' || keep === 'theirs', 'keep mine or theirs')
	const conflict = await result(tx.refused.get(number))
	check(conflict, 'no such conflict: list the conflicts again', 'RECORD_NOT_FOUND')
	if (keep === 'mine') {
		for (const { key, theirs } of rows) see(tx, pack(key), encode(theirs))
		const [drafts, keys] = [redraft(conflict), new Set()]
		let pending
		for (const each of drafts.filter(([, op]) => !op.delta)) {
			const [key, op, needsBase] = each
			const seen = await seenOf(tx, key)
			const [, theirs, , overlay] = await rowOf(tx, key)
			// If the row has changed since the program saw it, the table refuses the write again.
			if (needsBase && !keys.has(key) && seen !== undefined && !same(seen, theirs)) [op.base, each[2]] = [seen, false]
			// The later edits of a refused one will be refused too. The last of them is the user's value.
			if (overlay && overlay.fixed === overlay.ops && !leaves(op, theirs) && each === drafts.findLast(([other]) => other === key)) {
				pending ??= (await writesOf(tx, tx.pending)).flatMap(redraft)
				if (leaves(op, pending.find(([other]) => other === key)?.[1].base)) {
					Object.assign(op, { type: overlay.value === null ? 'delete' : 'set', value: overlay.value ?? undefined, base: seen === undefined ? theirs : seen })
					each[2] = false
				}
			}
			keys.add(key)
		}
		await append(tx, drafts)
		for (const key of keys) see(tx, key, shown(await rowOf(tx, key)))
	}
	removeConflict(tx, number)
}

/** @type {T.statusOf} */
function statusOf({ pending, conflicts, ts, error, wentBack, resume }) {
	const state = error ? (LASTING[error.reason] ?? 'offline') : !ts ? 'new' : pending || resume ? 'pending' : 'synced'
	return { state, pending, conflicts, ts, error, wentBack }
}

/** @type {T.lock} */
const lock = async (name, options, work) => navigator.locks?.request(name, options, work) ?? work()

// The replica

/** @type {T.scopeOf} */
const scopeOf = (table, prefix, readOnly) => `ebla${readOnly ? '-read-only' : ''}:${table}:${prefix}`

/** @type {T.peek} */
async function peek(name) {
	const request = indexedDB.open(name)
	request.onupgradeneeded = () => request.transaction?.abort()
	const db = await result(request)
	try {
		return await result(db.transaction('meta').objectStore('meta').get(0))
	} finally {
		db.close()
	}
}

/** @type {T.namesOf} */
async function namesOf({ table, formerTables = [], prefix, readOnly, name }) {
	if (name !== undefined) return [name]
	check(table, 'table or name is required')
	const spellings = [unpack(pack(prefix)), pack(prefix)].filter(text => typeof text === 'string')
	const scopes = [table, ...formerTables].map(each => scopeOf(each, pack(prefix), readOnly))
	const found = []
	for (const { name = '' } of (await indexedDB.databases?.()) ?? [{ name: scopes[0] }]) {
		const state = spellings.some(text => name === scopeOf(name.split(':')[1], text, readOnly)) && (await peek(name).catch(() => {}))
		if (state && scopes.includes(state.scope)) found.push({ name, rank: (state.pending || state.conflicts ? 0 : 2) + +(state.scope !== scopes[0]) })
	}
	return [...found.sort((a, b) => a.rank - b.rank).map(each => each.name), scopeOf(table, spellings[0], readOnly)]
}

/** @type {typeof T.remove} */
export async function remove(options) {
	for (const name of await namesOf(checkOptions(options, OPTIONS))) await result(indexedDB.deleteDatabase(name))
}

/** @type {typeof T.open} */
export async function open(options) {
	const { table, url = new URL(import.meta.url).origin, token, readOnly = false, live = true, formerTables = [] } = checkOptions(options, OPTIONS)
	const prefix = pack(options.prefix)
	const urls = [url].flat()
	check(table && urls.length, 'table and url are required')
	const [scope, ...formerScopes] = [table, ...formerTables].map(each => scopeOf(each, prefix, readOnly))
	const [name] = await namesOf(options)
	const closing = new AbortController()
	const { signal } = closing
	const channel = new BroadcastChannel(name)
	const listeners = new Set().add(() => flush())
	/** @type {Set<T.Sync>} */
	const syncs = new Set()
	/** @type {?Promise<IDBDatabase>} */
	let database
	let [failures, delay, urgent, leading, renewals, silence, resend] = [0, 0, true, false, typeof token === 'function' ? 2 : 0, SILENCE_MS, 0]
	/** @type {T.UsedToken} */
	let used = {}
	let wake = () => {}
	let flush = () => {}
	let hangUp = () => {}

	async function openDatabase() {
		const request = indexedDB.open(name, 1)
		request.onupgradeneeded = () => STORES.map(store => request.result.createObjectStore(store))
		const db = await result(request)
		db.onclose = () => {
			database = null
			hangUp()
		}
		// An open replica would create the database again, and fetch its rows.
		db.onversionchange = () => {
			const error = { reason: 'BAD_REQUEST', message: 'the replica was removed' }
			db.close()
			closing.abort(failure(error.message, error.reason))
			announce({ keys: [], status: statusOf({ ...EMPTY, scope, error }) })
			close()
		}
		return db
	}

	const announce = (change = {}) => [...listeners].map(async listener => listener(change))
	channel.onmessage = event => announce(event.data)

	/** @type {T.transact} */
	const transact = (mode, durability = 'strict') => async work => {
		signal.throwIfAborted()
		database = database?.catch(openDatabase) ?? openDatabase()
		const tx = (await database).transaction(STORES, mode, { durability })
		const [meta, pages, outbox, refused] = STORES.map(store => tx.objectStore(store))
		try {
			const keys = new Set()
			const state = { __proto__: { keys, accepted: [], meta, pages, outbox, refused }, ...EMPTY, scope, ...(await result(meta.get(0))) }
			if (state.scope !== scope && formerScopes.includes(state.scope)) Object.assign(state, { scope, cursor: '', ts: null, error: undefined, resume: undefined })
			check(state.scope === scope, `${name} holds another replica`)
			if (state.resume?.since !== state.cursor) state.resume = undefined
			const before = statusOf(state)
			const value = await work(state)
			if (mode === 'readonly') return value
			meta.put(state, 0)
			await new Promise((oncomplete, onabort) => Object.assign(tx, { oncomplete, onabort }))
			const change = { keys: [...keys].map(unpack), status: statusOf(state) }
			if (durability === 'relaxed' && same(before, change.status)) return value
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
	const note = transact('readwrite', 'relaxed')
	const fetchToken = async () => (typeof token === 'function' ? token() : token)

	// After an expiry, waits until the program has another token. The device's clock may be behind.
	async function nextToken() {
		for (;;) {
			const patient = !signal.aborted && used.tries && used.tries--
			const secret = await fetchToken().catch(error => (patient ? used.secret : Promise.reject(error)))
			if (secret !== used.secret) used = { secret }
			if (!patient || used.tries === undefined) return secret
			await new Promise(resolve => setTimeout(resolve, RENEWAL_PAUSE_MS))
		}
	}

	/** @type {T.converse} */
	async function converse(stop) {
		let timer = 0
		const expect = (ms = 0) => {
			clearTimeout(timer)
			timer = +setTimeout(() => stop.abort(failure('no answer', 'TIMED_OUT')), ms)
		}
		expect(20_000)
		const secret = await nextToken()
		stop.signal.throwIfAborted()
		expect(10_000)
		const server = urls[failures % urls.length].replace(/^http(.*?)\/?$/, 'ws$1')
		const socket = new WebSocket(`${server}/v1/tables/${encodeURIComponent(table)}/replica`)
		const send = (type = '', fields = {}) => socket.send(JSON.stringify({ type, ...fields }))
		/** @type {T.Row[][]} */
		const staged = []
		/** @type {T.Row[][]=} */
		let saved
		/** @type {number=} */
		let stamp
		/** @type {?string} */
		let id
		/** @type {T.Write=} */
		let sent
		let [ready, checksums, queue] = [false, false, Promise.resolve()]

		/** @param {() => void} step */
		const enqueue = step => {
			queue = queue.then(() => (stop.signal.aborted ? undefined : step())).catch(error => stop.abort(error))
		}

		/** @param {T.Tx} tx */
		async function nextPushes(tx) {
			const { settled, head } = tx
			const pushes = []
			while (ready && tx.id === id) {
				const last = sent && sent.number > settled ? sent : { number: settled, name: tx.after, end: head }
				if (last.end - head >= 8 * MIB) break
				const writes = await writesOf(tx, Math.min(500, settled + 1000 - last.number), last.end, MIB)
				if (!writes.length) break
				const ops = checksums && last.number >= resend ? writes.flatMap(write => write.ops) : []
				pushes.push({ ops, unchanged: await unchangedOf(tx, ops), after: last.name, settled, writes: writes.map(({ end, ...write }) => write) })
				sent = writes.at(-1)
			}
			return pushes
		}

		// A transaction ends while it waits for a checksum, so these two read first.
		async function push() {
			for (const { ops, unchanged, ...fields } of await read(nextPushes)) {
				await shorten(ops, unchanged)
				send('push', fields)
			}
		}

		/** @param {T.Offer[]} offers */
		async function answer(offers) {
			const versions = await read(tx => versionsOf(tx, offers))
			const rows = (await Promise.all(offers.map(offer => accept(offer, versions)))).flat()
			staged.push(rows.sort(byKey))
			send('held', { keys: rows.map(([key]) => toWire(key)) })
		}

		/** @param {T.Tx} tx */
		async function savedOf(tx) {
			saved ??= stamp === undefined ? [] : (await result(tx.meta.getAll(section('saved')))).flatMap(json => JSON.parse(json))
			return saved
		}

		/** @param {T.Tx} tx @param {T.Update} update */
		function checkOrigin(tx, { since }) {
			if (tx.id !== id || tx.resume?.stamp !== stamp || !(tx.resume || tx.cursor === since)) throw RECONNECT
		}

		/** @param {T.Update} update @param {string} cursor */
		async function save(update, cursor) {
			const rows = staged.splice(0)
			stamp = await note(tx => {
				checkOrigin(tx, update)
				return resumeAt(tx, cursor, rows)
			})
			saved?.push(...rows)
			delay = 0
		}

		/** @param {T.Update} update */
		async function store(update) {
			const { ts, resynced, went_back } = update
			const outcome = await modify(async tx => {
				checkOrigin(tx, update)
				// The server has not noticed that the table went back, so its changes belong to other rows.
				if (isBehind(tx, update.receipt) && !resynced) return void resumeAt(tx, 'lost.0', [])
				const rows = [...(await savedOf(tx)), ...staged.splice(0)].flat()
				return { ...(await finish(tx, rows, update)), ...tx, pulled: rows.length }
			})
			if (!outcome) throw RECONNECT
			const { pushed = 0, pulled, rewound, settled, pending, conflicts, lost } = outcome
			saved = stamp = undefined
			silence = SILENCE_MS
			if (rewound) sent = undefined
			if (pushed || !pending) delay = 0
			ready = true
			for (const sync of syncs) {
				const { tally } = sync
				tally.pushed += pushed
				tally.pulled += pulled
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
			if (message.type === 'digests') send('have', { ranges: await read(async tx => compare(tx, message, await savedOf(tx), staged)) })
			if (message.type === 'transfer') expect(silence + message.bytes / SLOWEST_BYTES_PER_MS)
			if (message.type === 'renew') send('token', { token: await fetchToken() })
			if (message.type === 'welcome' && typeof token === 'function') renewals = 2
			if (message.type === 'welcome' && !id) {
				id = message.id
				await modify(tx => (tx.id ??= id))
			}
			if (message.type === 'welcome') checksums = !!(message.checksums && crypto.subtle)
			if (message.type === 'ack' && message.resend) {
				resend = message.number
				throw RECONNECT
			}
			if (message.type !== 'update') return
			if (message.offers && checksums) return answer(message.offers)
			/** @type {T.Row[]} */
			const rows = message.rows.map(([key, value, hash]) => [toKey(key), value, hash])
			for (const key of message.deleted) rows.push([toKey(key), null, 0])
			staged.push(rows.sort(byKey))
			if (!message.more) await store(message)
			else if (message.resume) await save(message, message.resume)
			send('ack')
		}

		/** @param {T.Tx} tx */
		function hello(tx) {
			id = tx.id
			stamp = tx.resume?.stamp
			send('hello', { version: 1, prefix: toWire(prefix), id, cursor: (tx.resume ?? tx).cursor, read_only: readOnly, token: secret })
		}

		flush = () => enqueue(push)
		socket.onopen = () => enqueue(() => read(hello))
		socket.onclose = () => enqueue(() => stop.abort(failure(`no connection to ${server}`)))
		socket.onmessage = event => {
			expect(silence)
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
		if (reason === 'UNAUTHENTICATED' && renewals-- > 0) {
			if (message.includes('expired')) used.tries ??= RENEWAL_TRIES
			return
		}
		// A script sees nothing of a message before its end, so the network may only be slow.
		if (reason === 'TIMED_OUT') silence = Math.min(2 * silence, 8 * SILENCE_MS)
		const failed = [...syncs].filter(sync => !--sync.tries)
		failures++
		await modify(tx => (tx.error = { reason, message })).catch(() => {})
		for (const sync of failed) if (syncs.delete(sync)) sync.reject(failure(message, reason))
		// A table is missing for a while during its restore.
		return reason === 'TABLE_NOT_FOUND' ? undefined : LASTING[reason]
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
		check(sum(drafts, ([key, op]) => key.length + sizeOf(op.value)) <= 4 * MIB, 'the write exceeds 4 MiB')
		return modify(tx => append(tx, drafts))
	}

	async function conflicts() {
		const unseen = new Map()
		const all = await read(tx => conflictsOf(tx, unseen))
		if (unseen.size) await note(tx => [...unseen].map(([key, theirs]) => see(tx, key, theirs))).catch(() => {})
		return all
	}

	async function close() {
		closing.abort(failure('the replica is closed', 'BAD_REQUEST'))
		hangUp()
		listeners.clear()
		channel.onmessage = null
		for (const sync of syncs) sync.reject(signal.reason)
		await database?.then(db => db.close())
	}

	await read(() => {})
	navigator.storage?.persist?.()
	for (const type of ['online', 'offline']) addEventListener(type, takeOver, { signal })
	addEventListener('focus', () => leading || takeOver(), { signal })
	addEventListener('freeze', () => hangUp(), { signal, capture: true })
	run()

	return {
		write: withoutOptions(write),
		changes(listener, options = {}) {
			check(typeof listener === 'function', 'the listener must be a function')
			checkOptions(options, [])
			listeners.add(listener)
			return () => listeners.delete(listener)
		},
		set: async (key, value, condition) => write([{ ...checkOptions(condition ?? {}, CONDITION), type: 'set', key, value }]),
		delete: async (key, condition) => write([{ ...checkOptions(condition ?? {}, CONDITION), type: 'delete', key }]),
		add: withoutOptions((key, delta) => write([{ type: 'add', key, delta }])),
		get: withoutOptions(key => read(async tx => decode(shown(await rowOf(tx, pack(key)))))),
		status: () => read(statusOf),
		scan: range => read(tx => scan(tx, range)),
		conflicts: withoutOptions(conflicts),
		resolve: (conflict, keep) => modify(tx => resolve(tx, typeof conflict === 'object' ? conflict : { conflict, rows: [] }, keep)),
		sync: withoutOptions(() => lock(`${name}:sync`, {}, sync)),
		close,
	}
}
