// The public calls. Each feature has its own file.

import type { Bytes } from './bytes.js'
import { CLOSED, Cluster } from './cluster.js'
import type { Token } from './credentials.js'
import { check, checkFields } from './error.js'
import * as files from './files.js'
import * as holds from './holds.js'
import type { Json } from './json.js'
import * as leases from './leases.js'
import * as logs from './logs.js'
import { getMany, type GetManyOptions, type ManyRows } from './many.js'
import { open, type Options, type Replica } from './replica.js'
import { revert, type Reverted, type RevertOptions } from './revert.js'
import type { RoomEvent, RoomMessage } from './room-events.js'
import { type Rooms, subscribe, type SubscribeOptions, type Subscribing } from './room-subscription.js'
import * as rooms from './rooms.js'
import * as rows from './rows.js'
import { type CallOptions, checkTimeout } from './scope.js'
import { search, type SearchOptions, type SearchResult } from './search.js'
import * as sql from './sql.js'
import type { Opening } from './stream.js'
import { transact, type Transaction } from './transaction.js'
import type { Transport } from './transport.js'
import * as usage from './usage.js'
import { watch, type WatchEvent, type WatchOptions } from './watch.js'

export interface ConnectOptions {
  /** A function is called at the first request, before a JWT expires, and when the server refuses a token. */
  token?: Token
  /** The default timeout of calls, in milliseconds: 30,000 unless given. */
  timeout?: number
  /** Trusted CA certificates as PEM, in place of the system's. Only for Node.js. */
  ca?: Bytes
}

export type ReplicaOptions = Omit<Options, 'url' | 'token'>

/** A client of one cluster, for one user. Calls may run concurrently, and fail with an `EblaError`. */
export class Client {
  readonly #cluster: Cluster
  readonly #publisher: rooms.Publisher
  readonly #token?: Token

  constructor(urls: string | readonly string[], options: ConnectOptions, transport: Transport) {
    checkFields(options, ['token', 'timeout', 'ca'])
    checkTimeout(options.timeout)
    this.#cluster = new Cluster(urls, transport, options)
    check(options.ca === undefined || this.#cluster.urls.every(url => url.startsWith('https:')), 'with ca, every URL must begin with https://')
    this.#publisher = new rooms.Publisher(this.#cluster)
    this.#token = options.token
  }

  /** Returns `null` if there is no row. */
  get(table: string, key: Bytes, options: rows.GetOptions = {}): Promise<rows.Row | null> {
    return rows.get(this.#cluster, table, key, options)
  }

  /** Reads keys, prefixes and ranges at one timestamp. */
  getMany(table: string, keys: readonly Bytes[], options: GetManyOptions = {}): Promise<ManyRows> {
    return getMany(this.#cluster, table, keys, options)
  }

  /** Creates or replaces a row. */
  set(table: string, key: Bytes, value: Bytes, options: rows.SetOptions = {}): Promise<rows.Committed> {
    return rows.set(this.#cluster, table, key, value, options)
  }

  /** A missing row is not an error. */
  delete(table: string, key: Bytes, options: rows.DeleteOptions = {}): Promise<rows.Committed> {
    return rows.remove(this.#cluster, table, key, options)
  }

  /** Adds to a counter, and returns the sum. It is `null` if the server knows only that the add has committed. */
  add(table: string, key: Bytes, delta: bigint | number, options: rows.AddOptions = {}): Promise<bigint | null> {
    return rows.add(this.#cluster, table, key, delta, options)
  }

  /** Yields rows in key order, all at one timestamp. */
  range(table: string, options: rows.RangeOptions = {}): AsyncGenerator<rows.Row, void> {
    return rows.range(this.#cluster, table, options)
  }

  /** Applies operations atomically. */
  batch(table: string, operations: readonly rows.Operation[], options: rows.CommitOptions = {}): Promise<rows.Committed> {
    return rows.batch(this.#cluster, table, operations, options)
  }

  /** Makes the rows of a prefix what they were. It is not atomic. The empty prefix is the whole table. */
  revert(table: string, prefix: Bytes, options: RevertOptions): Promise<Reverted> {
    return revert(this.#cluster, table, prefix, options)
  }

  /** Runs `work` and commits its writes. After a conflict it runs again, so it must have no other effects. */
  transaction<T>(work: (tx: Transaction) => T | Promise<T>, options: rows.CommitOptions = {}): Promise<T> {
    return transact(this.#cluster, work, options)
  }

  /** Begins a lease that renews itself. It lasts for `ttl` milliseconds after its last renewal, from 1 second to 24 hours. */
  lease(ttl: number, options: CallOptions = {}): Promise<leases.Lease> {
    return leases.lease(this.#cluster, ttl, options)
  }

  /** Waits for a lock, behind the callers that came earlier. The lock renews itself. */
  lock(table: string, key: Bytes, options: leases.LockOptions = {}): Promise<leases.Lock> {
    return leases.lock(this.#cluster, table, key, options)
  }

  /** Holds the present of a table for a batch job. Pass each of its parts to `range`. */
  snapshot(table: string, options: holds.SnapshotOptions = {}): Promise<holds.Snapshot> {
    return holds.snapshot(this.#cluster, table, options)
  }

  /** Lists the snapshots that the token may drop. */
  listSnapshots(options: holds.ListHoldsOptions = {}): Promise<holds.Hold[]> {
    return holds.list(this.#cluster, 'snapshots', options)
  }

  /** Returns whether the snapshot existed. */
  dropSnapshot(table: string, name: string, options: CallOptions = {}): Promise<boolean> {
    return holds.drop(this.#cluster, 'snapshots', table, name, options)
  }

  /** Returns the rows and bytes of each prefix. */
  usage(table: string, options: usage.UsageOptions = {}): Promise<usage.PrefixUsage[]> {
    return usage.usage(this.#cluster, table, options)
  }

  /** Sets fail with `QUOTA_EXCEEDED` once the prefix has so many bytes. The empty prefix is the whole table. */
  setQuota(table: string, prefix: Bytes, maxBytes: number, options: CallOptions = {}): Promise<void> {
    return usage.setQuota(this.#cluster, table, prefix, maxBytes, options)
  }

  /** Lists the prefixes that have a quota, with their usage. */
  listQuotas(table: string, options: CallOptions = {}): Promise<usage.PrefixUsage[]> {
    return usage.listQuotas(this.#cluster, table, options)
  }

  /** A missing quota is not an error. */
  removeQuota(table: string, prefix: Bytes, options: CallOptions = {}): Promise<void> {
    return usage.removeQuota(this.#cluster, table, prefix, options)
  }

  /** Streams each committed change once, across failovers. */
  watch(table: string, options: WatchOptions = {}): Opening<WatchEvent> {
    return watch(this.#cluster, table, options)
  }

  /** Lists the named watches that the token may drop. */
  listWatches(options: holds.ListHoldsOptions = {}): Promise<holds.Hold[]> {
    return holds.list(this.#cluster, 'named-watches', options)
  }

  /** Forgets the position of a named watch. Returns whether it existed. */
  dropWatch(table: string, name: string, options: CallOptions = {}): Promise<boolean> {
    return holds.drop(this.#cluster, 'watches', table, name, options)
  }

  /** Sends a message to a room, at most once. */
  publish(room: Bytes, message: Bytes, options: CallOptions = {}): Promise<rooms.Published> {
    return this.#publisher.publish(room, message, options)
  }

  /** Sends a message to a room, at most once, and returns the first reply. Without a subscriber it fails with `NO_SUBSCRIBERS`. */
  request(room: Bytes, message: Bytes, options: CallOptions = {}): Promise<rooms.Reply> {
    return this.#publisher.request(room, message, options)
  }

  /** Streams the messages, gaps and presence events of rooms and prefixes. It rejoins after a failure. */
  subscribe(rooms: Rooms, options: SubscribeOptions & { events: true }): Subscribing<RoomEvent>
  /** Streams the messages of rooms and prefixes. It rejoins after a failure, and the next message of each room has `missed`. */
  subscribe(rooms: Rooms, options?: SubscribeOptions & { events?: false; presence?: false }): Subscribing<RoomMessage>
  subscribe(rooms: Rooms, options: SubscribeOptions = {}) {
    return subscribe(this.#cluster, rooms, options)
  }

  /** Counts the subscribers of a room. With `partial`, a server did not answer. */
  who(room: Bytes, options: CallOptions = {}): Promise<{ subscribers: number; partial: boolean }> {
    return this.#publisher.who(room, options)
  }

  /** Lists all members of a room. Subscribers with a prefix or a group are not members. */
  members(room: Bytes, options: CallOptions = {}): Promise<rooms.RoomMembers> {
    return this.#publisher.members(room, options)
  }

  /** Appends a message to a topic of a log. */
  append(table: string, topic: Bytes, value: Bytes, options: logs.AppendOptions = {}): Promise<logs.Appended> {
    return logs.append(this.#cluster, table, topic, value, options)
  }

  /** Yields the stored messages of a topic. */
  readLog(table: string, topic: Bytes, options: logs.ReadLogOptions = {}): AsyncGenerator<logs.LogMessage, void> {
    return logs.read(this.#cluster, table, topic, options)
  }

  /** Joins a consumer group, which delivers each message at least once. */
  consume(table: string, topic: Bytes, group: Bytes, options: logs.ConsumeOptions = {}): Opening<logs.Delivery> {
    return logs.consume(this.#cluster, table, topic, group, options)
  }

  /** Stores a file atomically. A `Blob` is streamed. */
  putFile(bucket: string, path: string, data: Bytes | Blob, options: files.PutFileOptions = {}): Promise<files.FileInfo> {
    return files.put(this.#cluster, bucket, path, data, options)
  }

  /** Returns up to 1 GiB of a file, or fails with `FILE_NOT_FOUND`. */
  async getFile(bucket: string, path: string, options: files.GetFileOptions = {}): Promise<Uint8Array> {
    return (await files.download(this.#cluster, bucket, path, options)).bytes
  }

  /** Downloads a file, and returns a local URL for an `<img>`. Free it with `URL.revokeObjectURL`. */
  fileUrl(bucket: string, path: string, options: files.GetFileOptions = {}): Promise<string> {
    return files.url(this.#cluster, bucket, path, options)
  }

  /** Returns `null` if there is no file. */
  describeFile(bucket: string, path: string, options: rows.ReadOptions = {}): Promise<files.FileInfo | null> {
    return files.describe(this.#cluster, bucket, path, options)
  }

  /** Yields files in the order of their paths. */
  listFiles(bucket: string, options?: files.ListFilesOptions & { folders?: false }): AsyncGenerator<files.FileInfo, void>
  listFiles(bucket: string, options: files.ListFilesOptions): AsyncGenerator<files.FileInfo | files.Folder, void>
  listFiles(bucket: string, options: files.ListFilesOptions = {}) {
    return files.entries(this.#cluster, bucket, options)
  }

  /** Returns whether the file existed. */
  deleteFile(bucket: string, path: string, options: files.DeleteFileOptions = {}): Promise<boolean> {
    return files.remove(this.#cluster, bucket, path, options)
  }

  /** Runs one statement. `params` are the values of `$1`, `$2` and so on. `R` is not checked. */
  sql<R = Record<string, sql.SqlValue>>(statement: string, params: readonly sql.SqlParam[] = [], options: sql.SqlOptions = {}): Promise<sql.SqlResult<R>> {
    return sql.run(this.#cluster, statement, params, options)
  }

  /** Returns one page of hits. The query may be whatever a user has typed. `R` is not checked. */
  search<R = Record<string, Json>>(table: string, query: string, options: SearchOptions = {}): Promise<SearchResult<R>> {
    return search(this.#cluster, table, query, options)
  }

  /** Opens an offline replica with this client's URLs and token. It has its own `close`. */
  async replica(options: ReplicaOptions): Promise<Replica> {
    check(typeof indexedDB !== 'undefined', 'an offline replica needs IndexedDB: open it in a browser, or use `ebla replica`')
    return open({ url: this.#cluster.urls, token: this.#token, ...options })
  }

  /** Ends all streams, interrupts all calls, and closes the connections. Leases and locks are left to expire. */
  close(): void {
    this.#cluster.lifetime.abort(CLOSED)
    this.#cluster.transport.close()
  }
}
