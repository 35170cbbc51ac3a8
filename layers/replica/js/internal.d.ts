// The private types of replica.js, and its format in IndexedDB. They are here because the module must stay small.
//
// | Object store | Key                              | Value     |
// |--------------|----------------------------------|-----------|
// | `meta`       | 0                                | `State`   |
// | `pages`      | `end`                            | `Page`    |
// | `outbox`     | the total size of earlier writes | `Write`   |
// | `refused`    | the number of the write          | `Refused` |
//
// IndexedDB has a high cost for each request, so rows are packed into pages. The key of the outbox lets one request read a push of
// a limited size.
//
// `meta` also has three sections. With object stores of their own, the module of release 0.3.0 could not open the database.
//
// | Key                       | Value                                                    |
// |---------------------------|----------------------------------------------------------|
// | `['saved', count]`        | the JSON of `Row[][]`: messages of an unfinished update  |
// | `['history', historyOps]` | `Applied[]`                                              |
// | `['seen', key]`           | `Wire`: what the program last saw of a row in a conflict |

import type { Bytes, Conflict, Failure, Operation, Options, Range, Replica, Status, SyncReport, Value } from './replica.js'

export type * from './replica.js'

/** A string with one character for each byte, so that `<` compares bytes. */
export type Key = string

export type WireBytes = string | { base64: string }
export type Counter = { counter: string }
export type Wire = WireBytes | Counter | null

export interface Op {
  type: 'set' | 'delete' | 'add'
  key: WireBytes
  value?: WireBytes
  base?: Wire
  delta?: string
}

/** An operation before it enters the outbox. If `needsBase`, its base will be what the replica shows. */
export type Draft = [key: Key, op: Op, needsBase: boolean]

/** The effect of the outbox on one row. Appending and settling an operation take constant time. */
export interface Overlay {
  /** The number of pending operations. */
  ops: number
  /** How many of them end with the last `set` or `delete`, which leaves `value`. */
  fixed: number
  value: Wire
  /** The sum of the `add` operations after these. */
  delta: string
}

/** `value` and `hash` are those of the synced row, or `null` and 0. */
export type Row = [key: Key, value: Wire, hash: number, overlay?: Overlay]

/** A sorted `Row[]` as JSON, from the end of the previous page up to `end`, which is exclusive. No stored page is empty. */
export type Page = [json: string, end: Key]

export interface Write {
  number: number
  name: string
  ops: Op[]
  /** The key of the next write. */
  end: number
}

export interface Refusal extends Failure {
  number: number
}

export interface Refused extends Refusal {
  ops: Op[]
}

/** A write that the table has applied. */
export type Accepted = Pick<Write, 'number' | 'ops'>

/** An operation of a conflict, with the bytes of its key and value. */
export type Edit = { key: Key; op: Op; size: number }

/** A conflict during a merge. One that a later conflict has absorbed has no edits. */
export interface Group extends Refusal {
  edits: Edit[]
  /** It merges with no later conflict. merge.rs has the reasons. */
  closed: boolean
  changed: boolean
}

export type Offer = [key: WireBytes, checksum: string, hash: number]
export type Versions = Map<Key, (Wire | undefined)[]>
export type OptionType = [description: string, fits: (value: unknown) => boolean]

/** The token of the last `hello`. After its expiry, the program has `tries` more calls to return another one. */
export type UsedToken = { secret?: string; tries?: number }

export interface State {
  /** Tells table, prefix and whether the replica is read-only. */
  scope: string
  id: string | null
  cursor: string | null
  ts: string | null
  settled: number
  after: string
  pending: number
  conflicts: number
  /** The keys of the first pending write and of the next new one. */
  head: number
  tail: number
  error?: Failure
  wentBack?: string
  /** Where an unfinished update continues, if `since` is still the cursor. Each save has a random `stamp`. */
  resume?: { since: string | null; cursor: string; count: number; stamp: number }
  /** The history has every applied write above `historyFrom`, if `historyTo` is still `settled`. */
  historyFrom: number
  historyTo?: number
  /** Counts the operations that have entered the history. */
  historyOps: number
}

/** An operation that the table applied, with the number of its write. */
export type Applied = [key: Key, number: number, delta?: string]

/** A transaction. If it writes, it stores its `State` at the end and announces `keys`. The rest is inherited, and so not stored. */
export interface Tx extends State, Record<'meta' | 'pages' | 'outbox' | 'refused', IDBObjectStore> {
  keys: Set<Key>
  accepted: Accepted[]
}

type Keyed = [Key, ...unknown[]]

/** The states after errors that do not pass by themselves, by reason. */
export type States = Record<string, 'denied' | 'failed'>

export interface Receipt {
  number: number
  name: string
  refused: Refusal[]
  pruned: number
}

export interface Update {
  type: 'update'
  since: string | null
  rows: [WireBytes, Wire, number][]
  deleted: WireBytes[]
  offers?: Offer[]
  resume?: string
  more: boolean
  cursor: string
  ts: string
  receipt: Receipt | null
  resynced: boolean
  went_back: boolean
}

export interface Digests {
  type: 'digests'
  from: WireBytes
  ranges: [end: WireBytes | null, sum: number][]
}

export type Message =
  | Update
  | Digests
  | { type: 'welcome'; id: string | null; checksums?: boolean }
  | ({ type: 'error' } & Failure)
  | { type: 'transfer'; bytes: number }
  | { type: 'ack'; number: number; resend?: boolean }
  | { type: 'ping' | 'renew' }

/** A call of `sync` that waits. A second Web Lock admits one at a time, so that two tabs do not keep stealing the first. */
export interface Sync {
  /** The number of the last write before the call. */
  goal: number
  /** How many more connections may fail. */
  tries: number
  tally: Pick<SyncReport, 'pushed' | 'pulled' | 'resynced' | 'wentBack'>
  resolve(report: SyncReport): void
  reject(error: Error): void
}

// The functions of replica.js, by name.

/** Throws a failure unless `ok`. The default reason is `BAD_REQUEST`. */
export type check = (ok: unknown, message: string, reason?: string) => asserts ok
/** Refuses unknown names and values of a wrong type. */
export type checkOptions = <O extends object>(options: O, known: string[]) => O
/** Refuses options behind the arguments of `call`. It ignores what `map` or an event adds there. */
export type withoutOptions = <A extends unknown[], R>(call: (...args: A) => Promise<R>) => (...args: A) => Promise<R>
export type sizeOf = (wire?: WireBytes) => number
/** Validates and copies a caller's bytes. */
export type pack = (data: Bytes) => Key
/** Returns a string if the bytes are UTF-8. */
export type unpack = (key: Key) => Bytes
export type toWire = (key: Key) => WireBytes
export type toKey = (wire: WireBytes) => Key
export type decode = (wire: Wire) => Value | null
export type encode = (value: Value | null) => Wire
/** Formats a number that must fit a counter. */
export type int64 = (number: bigint) => string
/** Validates and encodes a caller's operation. */
export type draft = (input: Operation, prefix: Key) => Draft
/** Turns a stored write into drafts that need new bases. */
export type redraft = (write: { ops: Op[] }) => Draft[]
export type result = <R>(request: IDBRequest<R>) => Promise<R>
/** The keys of a section of `meta`, up to `last`. */
export type section = (name: 'saved' | 'history' | 'seen', last?: IDBValidKey) => IDBKeyRange
export type same = (a: unknown, b: unknown) => boolean
export type byKey = (a: Keyed, b: Keyed) => number
/** Reads the page to which `key` belongs. */
export type pageOf = (tx: Tx, key: Key) => Promise<[rows: Row[], end: Key]>
export type rowOf = (tx: Tx, key: Key) => Promise<Row>
export type rowsOf = (tx: Tx, from: Key, to?: Key) => AsyncGenerator<Row>
/** Applies each item to its row, in the given order within one key. Halves the pages that grow too large. */
export type patch = <I extends Keyed>(tx: Tx, items: I[], apply: (row: Row, item: I) => void) => Promise<void>
/** The synced value with the pending operations applied. */
export type shown = (row: Row) => Wire
export type scan = (tx: Tx, range?: Range) => ReturnType<Replica['scan']>
/** Appends a write to the outbox, and returns its number. */
export type append = (tx: Tx, drafts: Draft[]) => Promise<number>
/** Reads up to `count` pending writes, and ends with the one that passes `size`. */
export type writesOf = (tx: Tx, count: number, from?: number, size?: number) => Promise<Write[]>
/** Removes the oldest writes from the outbox. The refused ones, and those up to `pruned`, become conflicts. */
export type settle = (tx: Tx, writes: Write[], receipt: Pick<Receipt, 'pruned' | 'refused'>) => Promise<void>
/** The pending writes that a receipt covers; `null` if it does not follow the settled ones. */
export type handledBy = (tx: Tx, receipt: Receipt | null) => Promise<Write[] | null>
/** Whether the receipt shows that the table has lost settled writes. */
export type isBehind = (tx: Tx, receipt: Receipt | null) => boolean
/** Appends to the history, and drops its oldest part. */
export type remember = (tx: Tx, applied: Applied[]) => Promise<void>
/** Makes conflicts of the writes above `kept`, as loss.rs does. `before` has the old values of the rows that the update changed. */
export type rescue = (tx: Tx, before: Map<Key, Wire>, loss: 'above' | 'unknown' | 'moved', kept: number) => Promise<void>
/** Saves messages for a later connection, and returns the new stamp. */
export type resumeAt = (tx: Tx, cursor: string, staged: Row[][]) => number
/** Stores an update at its last message. */
export type finish = (tx: Tx, rows: Row[], last: Update) => ReturnType<applyReceipt>
/** The four cases of docs/reference/replica-protocol.md. `rewound` means that the table went back. */
export type applyReceipt = (tx: Tx, receipt: Receipt | null) => Promise<{ pushed?: number; rewound?: true; lost?: true }>
/** Returns the ranges of a `have`. `staged` has the sorted rows of each message, and may gain deletions. */
export type compare = (tx: Tx, digests: Digests, saved: Row[][], staged: Row[][]) => Promise<unknown[]>
/** The SHA-256 of a long value. */
export type checksum = (wire?: Wire) => Promise<string | undefined>
/** The sets of a long value that is synced already, and that no other pending operation replaces. */
export type unchangedOf = (tx: Tx, ops: Op[]) => Promise<Set<Op>>
/** Puts checksums in place of bases, and of values that the server finds in the table or earlier in the push. */
export type shorten = (ops: Op[], unchanged: Set<Op>) => Promise<void>
/** The synced and pending values of the offered rows. */
export type versionsOf = (tx: Tx, offers: Offer[]) => Promise<Versions>
/** The offered row, if the replica has its value. */
export type accept = (offer: Offer, versions: Versions) => Promise<Row[]>
/** Whether `op` is a set or delete with this result. */
export type leaves = (op?: Op, value?: Wire) => boolean
/** Leaves for each row its last set or delete with the first base, and the sum of the later adds. */
export type fold = (edits: Edit[]) => Edit[]
/** Merges the earlier conflicts of its rows into `group`. `owners` has the last conflict of each row. */
export type absorb = (group: Group, owners: Map<Key, Group>) => void
/** Merges conflicts as merge.rs does. An accepted write ends the refused edits that it builds on. */
export type merge = (writes: (Refused | Accepted)[]) => Group[]
/** Leaves one conflict for each row, and none whose values the table has. */
export type mergeConflicts = (tx: Tx) => Promise<void>
export type removeConflict = (tx: Tx, number: number) => void
export type seenOf = (tx: Tx, key: Key) => Promise<Wire | undefined>
export type see = (tx: Tx, key: Key, value: Wire) => unknown
/** Until the program lists the conflict, it counts as having seen the rows as they are now. */
export type addConflict = (tx: Tx, conflict: Refused) => Promise<void>
/** `unseen` gains the values that the program gets for the first time. */
export type conflictsOf = (tx: Tx, unseen: Map<Key, Wire>) => Promise<Conflict[]>
export type resolve = (tx: Tx, shown: Pick<Conflict, 'conflict' | 'rows'>, keep: string) => Promise<void>
export type scopeOf = (table: string, prefix: string, readOnly?: boolean) => string
/** Reads the state of a database without creating it. */
export type peek = (name: string) => Promise<State | undefined>
/**
 * The databases that hold this replica, those with unsynced work first, and then the name of a new one. A moved replica keeps its
 * name, and release 0.3.0 spelled the prefix as a `Key`.
 */
export type namesOf = (options: Options) => Promise<string[]>
export type statusOf = (state: State) => Status
/** Holds a Web Lock during `work`. An insecure context has no locks, and each tab connects. */
export type lock = <R>(name: string, options: LockOptions, work: () => Promise<R>) => Promise<R>
/** Runs `work` in one transaction, which aborts if it throws. A `relaxed` one announces only a new status. */
export type transact = (mode: IDBTransactionMode, durability?: IDBTransactionDurability) => <R>(work: (tx: Tx) => R | Promise<R>) => Promise<R>
/** Runs the protocol on one socket until `stop` aborts, with `RECONNECT` or a failure. */
export type converse = (stop: AbortController) => Promise<void>
/** Modulo 2^52, as digests require. */
export type sum = <I>(items: I[], of: (item: I) => number) => number
