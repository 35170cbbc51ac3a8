// Logs: appends, reads, and consumers of a group.

import { type Bytes, duration, type Escapable, tablePath, toBytes, unescape } from './bytes.js'
import { CLOSED, type Cluster, type RetryOptions } from './cluster.js'
import { isResumable, toEblaError } from './error.js'
import type { Json } from './json.js'
import { RENEWAL_LEAD_MS } from './limits.js'
import { list, type ListOptions } from './pages.js'
import { type Committed, encodeOperation, type WriteOptions } from './rows.js'
import { backoffMs, type CallOptions, checkOptions } from './scope.js'
import { Socket } from './socket.js'
import { Inbox, type Opening, openStream } from './stream.js'

export interface LogMessage {
  topic: Bytes
  /** The routing key. */
  key: Bytes
  value: Bytes
  lane: number
  offset: string
  /** The columns, in a read of a log with a schema. */
  row?: Record<string, Json>
}

export interface AppendOptions extends WriteOptions {
  /** Messages with the same routing key stay in order. */
  key?: Bytes
}

export interface Appended extends Committed {
  offset: string
}

export interface ReadLogOptions extends ListOptions {
  /** Starts after this offset or time. */
  since?: string
  /** Ends before this offset. */
  before?: string
  reverse?: boolean
}

export interface ConsumeOptions extends CallOptions {
  /** Milliseconds after which an unacknowledged message goes to another consumer. */
  redeliverAfter?: number
  /** The most unacknowledged messages, up to 1,000. */
  messagesMax?: number
  /** Is called if messages between two offsets may have expired unread. */
  onGap?: (gap: { lane: number; from: string; to: string }) => void
}

/** A row that is written atomically with an acknowledgement. */
export type AckResult = { type: 'set'; key: Bytes; value: Bytes } | { type: 'delete'; key: Bytes } | { type: 'add'; key: Bytes; delta: bigint | number }

/** `ack` and `reject` return false if the server did not confirm them. The message may then be delivered again. */
export interface Delivery extends LogMessage {
  /** The number of failed deliveries. */
  tries: number
  /** Acknowledges this message and the earlier ones of its lane. */
  ack(results?: AckResult[]): Promise<boolean>
  /** Returns this message and the later ones of its lane to the group. */
  reject(): Promise<boolean>
}

export type WireMessage = Escapable & Pick<LogMessage, 'lane' | 'offset' | 'row'> & Record<'topic' | 'key' | 'value', string>
type WireDelivery = WireMessage & { type: 'message'; tries: number; delivery: number }
type WireEvent = WireDelivery | { type: 'gap'; lane: number; from: string; to: string }

/** Any close code but 1000 and 1001 counts as a failed try, so a message that always throws becomes a dead letter. */
const ABANDONED = 4000

export function decodeMessage(wire: WireMessage): LogMessage {
  const { lane, offset, row } = wire
  return { topic: unescape(wire.topic, wire), key: unescape(wire.key, wire), value: unescape(wire.value, wire), lane, offset, ...(row && { row }) }
}

export async function append(cluster: Cluster, table: string, topic: Bytes, value: Bytes, options: AppendOptions): Promise<Appended> {
  checkOptions(options, 'key', 'ack')
  const path = tablePath(table, ':append', { topic: toBytes(topic), key: options.key, ack: options.ack })
  const { ts, offset } = await cluster.write<{ ts: string; offset: string }>({ method: 'POST', path, body: toBytes(value) }, options)
  return { ts: BigInt(ts), offset }
}

export async function* read(cluster: Cluster, table: string, topic: Bytes, options: ReadLogOptions): AsyncGenerator<LogMessage, void> {
  checkOptions(options, 'since', 'before', 'reverse', 'limit')
  const { since, before, reverse } = options
  const path = tablePath(table, '/messages', { topic: toBytes(topic), since, before, reverse })
  for await (const wire of list<WireMessage>(cluster, path, options)) yield decodeMessage(wire)
}

export function consume(cluster: Cluster, table: string, topic: Bytes, group: Bytes, options: ConsumeOptions): Opening<Delivery> {
  return openStream(cluster, options, async scope => {
    checkOptions(options, 'redeliverAfter', 'messagesMax', 'onGap')
    const query = { topic: toBytes(topic), group, redeliver_after: duration(options.redeliverAfter), messages_max: options.messagesMax }
    const inbox = new Inbox<() => Delivery>()
    const join = (retry: RetryOptions) =>
      cluster.retry({ ...retry, signal: scope.signal }, async attempt => {
        const member = new Member(new Socket(scope, attempt), inbox, options.onGap)
        await member.socket.open(cluster.transport, tablePath(table, '/consume', query))
        return member
      })
    async function follow(member: Member): Promise<never> {
      for (; ; member = await join({ resumes: true })) {
        await member.serve(cluster)
        await scope.sleep(backoffMs(3))
      }
    }
    follow(await join(options)).catch(error => scope.abort(toEblaError(error)))
    return async () => (await inbox.take())()
  })
}

/** A consumer on one socket. It leaves when its token is renewed, or when its prefetched messages have become stale. */
class Member {
  readonly socket: Socket<WireEvent>
  readonly #inbox: Inbox<() => Delivery>
  /** For each lane, the last delivery that the program has taken and not answered. */
  readonly #open = new Map<number, number>()
  #leaving = false

  constructor(socket: Socket<WireEvent>, inbox: Inbox<() => Delivery>, onGap: ConsumeOptions['onGap']) {
    this.socket = socket
    this.#inbox = inbox
    socket.closeCode = () => (this.#open.size && !this.#leaving ? ABANDONED : 1000)
    socket.onEvent = event => {
      if (event.type === 'gap') onGap?.(event)
      if (event.type === 'message' && !this.#leaving) inbox.push(() => this.#take(event))
    }
  }

  /** Returns when the socket has ended and another may follow. */
  async serve({ credentials }: Cluster): Promise<void> {
    const { scope, token } = this.socket
    const ended = this.socket.keepAlive()
    await credentials.replaced(token, scope)
    this.#leave()
    await ended
    if (scope.error && scope.error !== CLOSED && !isResumable(scope.error)) throw scope.error
  }

  #take(wire: WireDelivery): Delivery {
    this.#open.set(wire.lane, wire.delivery)
    return {
      ...decodeMessage(wire),
      tries: wire.tries,
      ack: async (results = []) => this.#answer(wire, 'ack', { results: results.map(encodeOperation), escaped: true }),
      reject: () => this.#answer(wire, 'reject'),
    }
  }

  async #answer({ lane, offset, delivery }: WireDelivery, type: 'ack' | 'reject', fields = {}): Promise<boolean> {
    try {
      const answered = this.socket.request({ type, lane, offset, delivery, ...fields })
      if (type === 'reject') this.#leave()
      await answered
      return true
    } catch (thrown) {
      const error = toEblaError(thrown)
      const isLost = this.socket.scope.error || isResumable(error) || error.reason === 'LANE_TAKEN'
      this.#leave()
      if (isLost) return false
      throw error
    } finally {
      if (type === 'reject' || this.#open.get(lane) === delivery) this.#open.delete(lane)
      if (this.#leaving) this.#leave()
    }
  }

  /** Hands out no more messages, and closes once the program has answered those that it has. */
  #leave(): void {
    if (!this.#leaving) {
      this.#leaving = true
      this.#inbox.clear()
      this.socket.scope.expireIn(RENEWAL_LEAD_MS)
    }
    if (!this.#open.size) this.socket.scope.abort(CLOSED)
  }
}
