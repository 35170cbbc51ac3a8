// The entry point for browsers, and the public names.

import { Client, type ConnectOptions } from './client.js'
import { check } from './error.js'
import { webTransport } from './web-transport.js'

export { type Bytes, toBytes, type Value } from './bytes.js'
export type { Client, ConnectOptions, ReplicaOptions } from './client.js'
export type { Token } from './credentials.js'
export { EblaError } from './error.js'
export type { DeleteFileOptions, FileInfo, Folder, GetFileOptions, ListFilesOptions, PutFileOptions } from './files.js'
export type { Hold, ListHoldsOptions, Snapshot, SnapshotOptions, SnapshotPart } from './holds.js'
export type { Json } from './json.js'
export type { Lease, Lock, LockHolder, LockOptions } from './leases.js'
export type { AckResult, Appended, AppendOptions, ConsumeOptions, Delivery, LogMessage, ReadLogOptions } from './logs.js'
export type { GetManyOptions, ManyRows } from './many.js'
export type { Replica } from './replica.js'
export type { Reverted, RevertOptions } from './revert.js'
export type { PresenceEvent, RoomEvent, RoomGap, RoomMember, RoomMessage } from './room-events.js'
export type { JoinOptions, LeaveOptions, RoomSelector } from './room-selections.js'
export type { SubscribeOptions, Subscription } from './room-subscription.js'
export type { Published, Reply, RoomMembers } from './rooms.js'
export type { AddOptions, CommitOptions, Committed, Condition, DeleteOptions, GetOptions, KeyRange, Operation, RangeOptions, ReadOptions, Row, SetOptions, Ttl, WriteOptions } from './rows.js'
export type { CallOptions } from './scope.js'
export type { SearchHit, SearchOptions, SearchResult } from './search.js'
export type { SqlOptions, SqlParam, SqlResult, SqlValue } from './sql.js'
export type { Opening, Stream } from './stream.js'
export type { Transaction, TransactionRow } from './transaction.js'
export { pack, type TupleElement, unpack } from './tuple.js'
export type { PrefixUsage, UsageOptions } from './usage.js'
export type { WatchEvent, WatchOptions } from './watch.js'

/** Returns a client for the HTTP ports of one cluster. It connects at its first call, and uses the next URL when one fails. */
export function connect(urls: string | readonly string[], options: ConnectOptions = {}): Client {
  check(options?.ca === undefined, 'only Node.js takes the option ca: add the CA to the trust store of the browser')
  return new Client(urls, options, webTransport)
}
