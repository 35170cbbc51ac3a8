// An offline replica of Ebla for browsers. It keeps a prefix of a table in IndexedDB.
//
//     import { open } from 'https://db.example.net/v1/replica.js'
//     const replica = await open({ table: 'todos', prefix: 'ann/' })
//     await replica.set('ann/milk', '2 l')

/** A string stands for its UTF-8 bytes, and must have no lone surrogate. Reads return a string whenever the bytes are UTF-8. */
export type Bytes = string | Uint8Array

/** A `bigint` is a counter of 64 bits. */
export type Value = Bytes | bigint

/** Every call refuses an option that it does not know with `BAD_REQUEST`. */
export interface Options {
  table: string
  /**
   * The tables from which `table` was migrated. A replica of one of them moves to `table`, and its pending writes become `unknown`
   * conflicts. Its database keeps its name. If `table` has a replica too, `open` prefers one with pending writes or conflicts.
   */
  formerTables?: string[]
  /** Every key begins with it. Unless the replica is read-only, it must lie within one row group. */
  prefix: Bytes
  /** The HTTP address of a server, or several that are tried in turn. The default is the origin of this module. */
  url?: string | string[]
  /** An access token or a JSON Web Token. A function is called before each connection, and when a token expires. The token is never stored. */
  token?: string | (() => string | Promise<string>)
  readOnly?: boolean
  /** The name of the IndexedDB database. The default is `ebla:TABLE:PREFIX`, or `ebla-read-only:TABLE:PREFIX`. */
  name?: string
  /** Whether the replica stays connected, which is the default. Otherwise only `sync` connects. */
  live?: boolean
}

/** By default, an operation depends on the value that the replica shows after the earlier operations of its batch. */
export interface Condition {
  /** The value that the author saw, such as when a form was opened. `null` means that there was no row. */
  base?: Value | null
  /** Writes whatever the row holds. `base` is then ignored. */
  overwrite?: boolean
}

export type Operation =
  | ({ type: 'set'; key: Bytes; value: Bytes } & Condition)
  | ({ type: 'delete'; key: Bytes } & Condition)
  | { type: 'add'; key: Bytes; delta: bigint | number }

export interface Row {
  key: Bytes
  value: Value
}

/** A row must meet all given bounds. `from` is inclusive and `to` is exclusive. */
export interface Range {
  prefix?: Bytes
  from?: Bytes
  to?: Bytes
  limit?: number
}

/** A call rejects with an `Error` that has these fields. The reasons are those of docs/reference/errors.md. */
export interface Failure {
  reason: string
  message: string
}

export interface Status {
  /**
   * The outcome of the last contact with a server, by any tab.
   *
   * - `new`: there was none yet.
   * - `synced`: it succeeded, and the outbox is empty.
   * - `pending`: it succeeded, and the outbox is not empty or an update is unfinished.
   * - `offline`: it failed. A live replica retries with backoff.
   * - `denied`: the token was refused. A live replica retries if `token` is a function.
   * - `failed`: the table is missing or does not allow this replica. A live replica retries only for a missing table.
   */
  state: 'new' | 'synced' | 'pending' | 'offline' | 'denied' | 'failed'
  /** The number of writes in the outbox. */
  pending: number
  conflicts: number
  /** The timestamp of the synced rows, as a decimal string. */
  ts: string | null
  /** Why the last contact failed. */
  error?: Failure
  /** The `ts` at which the replica last noticed that the table went back, as after a restore. Writes that it lost are conflicts. */
  wentBack?: string
}

export interface Change {
  /** The rows that may have changed. It is empty if only the status did. */
  keys: Bytes[]
  status: Status
}

export interface SyncReport extends Pick<Status, 'pending' | 'conflicts' | 'ts'> {
  /** The number of writes that the server applied or refused. */
  pushed: number
  /** The number of rows and deletions received. */
  pulled: number
  resynced: boolean
  wentBack: boolean
}

/** Refused writes that share a row form one conflict. It stays until it is resolved, or the table has its values. */
export interface Conflict {
  /** The number of its last write. It is above 10^12 for a `lost` row whose write is not known. */
  conflict: number
  /** Why it was refused, such as `changed`. With `unknown`, the write may have taken effect. With `lost`, the table had it. */
  reason: string
  message: string
  /** One entry for each row. A counter that was deleted and added to has two. */
  rows: {
    key: Bytes
    /** `undefined` for an `add` and for an operation that overwrites. */
    base?: Value | null
    /** `null` for a `delete` and an `add`. */
    mine: Value | null
    /** The synced row now, without pending writes. */
    theirs: Value | null
    delta?: bigint
  }[]
}

/** Reads show the synced rows with the pending writes applied. Only `sync` needs a network. */
export interface Replica {
  /** Returns `null` if there is no row. */
  get(key: Bytes): Promise<Value | null>

  /** Returns rows in the order of their keys' bytes. */
  scan(range?: Range): Promise<Row[]>

  /**
   * Appends an atomic batch to the outbox, and returns its number when it is on disk. A refused batch changes nothing.
   *
   * - `BAD_REQUEST`: a key is empty, outside of the prefix, over 4,096 bytes or that of a receipt. Or the batch is empty, or
   *   exceeds 1,000 operations, 4 MiB of keys and values, or 28 MiB of JSON with its bases.
   * - `NOT_A_COUNTER`, `COUNTER_OVERFLOW`: an `add` does not fit its row.
   * - `LIMIT_REACHED`: the outbox would exceed 1 GiB.
   * - `DISK_FULL`: the device or the origin's quota is full.
   * - `READ_ONLY`: the replica is read-only.
   */
  write(ops: Operation[]): Promise<number>
  set(key: Bytes, value: Bytes, condition?: Condition): Promise<number>
  delete(key: Bytes, condition?: Condition): Promise<number>
  /** Adds to a counter. A missing row counts as 0. */
  add(key: Bytes, delta: bigint | number): Promise<number>

  /** Calls `listener` after each change by any tab. Returns a function that stops the calls. */
  changes(listener: (change: Change) => void): () => void

  /**
   * Makes a new connection. Resolves when its first update is stored, and the writes made before the call are settled.
   * Rejects when each `url` has failed once. The pending writes then stay.
   */
  sync(): Promise<SyncReport>

  status(): Promise<Status>

  /** Returns the refused writes, oldest first. */
  conflicts(): Promise<Conflict[]>

  /**
   * Removes a conflict. With `mine`, the same transaction writes its operations again. They replace only the `theirs` of the given
   * conflict, and a later change makes a new conflict. A number stands for the conflict as `conflicts` returned it last.
   * Rejects with `RECORD_NOT_FOUND` if there is no such conflict.
   */
  resolve(conflict: Conflict | number, keep: 'mine' | 'theirs'): Promise<void>

  /** Disconnects and stops the listeners. Writes that have begun complete. Later calls reject with `BAD_REQUEST`. */
  close(): Promise<void>
}

/** Opens a replica, and creates it if necessary. It needs no network. Tabs and workers that use the same `name` share it. */
export function open(options: Options): Promise<Replica>

/**
 * Deletes the replica that `open` gives for these options, with its pending writes and conflicts. Call it when its user signs out.
 * The replica closes in every tab and worker, whose listeners get the state `failed`.
 */
export function remove(options: Options): Promise<void>
