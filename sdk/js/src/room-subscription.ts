// A subscription of rooms. It has its own socket, and reports a gap whenever that has broken.
//
// A socket ends with its token, so a subscription moves to a new one before that, without a gap:
//
//     old socket   delivers ────────────────────── leaves groups ──┤ closed
//     new socket      ├ joins ─ joins groups ───── holds events ───┤ delivers what the old one did not ──▶
//
// Joins, leaves and handovers take turns, so both sockets have the same selections.

import { type Escapable, escape, unescape } from './bytes.js'
import { CLOSED, type Cluster, type RetryOptions } from './cluster.js'
import { check, EblaError, hasReason, isResumable, toEblaError } from './error.js'
import { OVERLAP_MS, UNREAD_BYTES_MAX } from './limits.js'
import { type RoomEvent, type RoomMessage, toEvent, type WireEvent } from './room-events.js'
import { Overlap } from './room-overlap.js'
import { type JoinOptions, type LeaveOptions, type RoomSelector, type Selection, Selections, toSelections, toWire } from './room-selections.js'
import { ROOMS_PATH } from './rooms.js'
import { backoffMs, type CallOptions, checkOptions, Scope } from './scope.js'
import { Socket } from './socket.js'
import { Inbox, type Opening, openStream, type Stream } from './stream.js'

export interface SubscribeOptions extends JoinOptions {
  /** Yields `RoomEvent`s in place of messages. They include gaps and presence. */
  events?: boolean
}

export interface Subscription<T = RoomMessage> extends Stream<T> {
  /** Returns when the messages of these rooms arrive. Joining again replaces `state` and `presence`. A refusal ends nothing else. */
  join(rooms: Rooms, options?: JoinOptions): Promise<void>
  /** Messages that are already on their way still arrive. */
  leave(rooms: Rooms, options?: LeaveOptions): Promise<void>
}

export type Rooms = RoomSelector | readonly RoomSelector[]
export type Subscribing<T> = Opening<T, Subscription<T>>

type RoomSocket = Socket<WireEvent>

/** A socket that has joined all selections. */
interface Connection {
  socket: RoomSocket
  held: RoomEvent[]
  /** Whether the socket of a failed try may have taken messages of a group. */
  hasGap: boolean
}

export function subscribe(cluster: Cluster, rooms: Rooms, options: SubscribeOptions): Subscribing<RoomMessage | RoomEvent> {
  let subscriber: Subscriber
  const methods: Pick<Subscription, 'join' | 'leave'> = {
    join: (rooms, options = {}) => subscriber.join(rooms, options),
    leave: (rooms, options = {}) => subscriber.leave(rooms, options),
  }
  async function start(scope: Scope) {
    checkOptions(options, 'group', 'state', 'presence', 'events')
    subscriber = new Subscriber(cluster, scope, options)
    await subscriber.start(rooms, options)
    return () => subscriber.take()
  }
  return openStream(cluster, options, start, methods)
}

class Subscriber {
  readonly #cluster: Cluster
  readonly #scope: Scope
  readonly #wantsEvents: boolean
  readonly #selections = new Selections()
  readonly #inbox = new Inbox<RoomEvent>()
  #unreadBytes = 0
  #socket!: RoomSocket
  #turn: Promise<unknown> = Promise.resolve()
  /** Of the handover in progress. */
  #overlap?: Overlap

  constructor(cluster: Cluster, scope: Scope, { events = false }: SubscribeOptions) {
    this.#cluster = cluster
    this.#scope = scope
    this.#wantsEvents = events
  }

  async start(rooms: Rooms, options: JoinOptions): Promise<void> {
    for (const selection of this.#checked(rooms, options)) this.#selections.set(selection)
    this.#adopt(await this.#connect({ timeout: options.timeout }), new Overlap())
    this.#follow().catch(error => this.#scope.abort(toEblaError(error)))
  }

  async join(rooms: Rooms, options: JoinOptions): Promise<void> {
    checkOptions(options, 'group', 'state', 'presence')
    const selections = this.#checked(rooms, options)
    await this.#change(options, async socket => {
      const results = await Promise.allSettled(selections.map(selection => this.#join(socket, selection)))
      for (const result of results) if (result.status === 'rejected') throw result.reason
    })
  }

  async leave(rooms: Rooms, options: LeaveOptions): Promise<void> {
    checkOptions(options, 'group')
    const selections = toSelections(rooms, options)
    await this.#change(options, socket => leave(socket, selections.filter(selection => this.#selections.delete(selection))))
  }

  async take(): Promise<RoomMessage | RoomEvent> {
    const event = await this.#inbox.take()
    this.#unreadBytes -= weight(event)
    if (this.#wantsEvents || event.type !== 'message') return event
    const { type: _, ...message } = event
    return message
  }

  #checked(rooms: Rooms, options: JoinOptions): Selection[] {
    check(!options.presence || this.#wantsEvents, 'presence needs a stream of events: subscribe with events: true')
    return toSelections(rooms, options)
  }

  async #join(socket: RoomSocket, selection: Selection): Promise<void> {
    const before = this.#selections.get(selection)
    if (before && before.state === selection.state && before.presence === selection.presence) return
    // It is noted first, because a gap can overtake the answer.
    this.#selections.set(selection)
    try {
      await join(socket, selection)
    } catch (error) {
      const isUnchanged = socket.scope.error || hasReason(error, 'BAD_REQUEST')
      if (before && isUnchanged) this.#selections.set(before)
      else this.#selections.delete(selection)
      // After another failure, it is unknown whether the server has the selection.
      if (!isUnchanged) await leave(socket, [selection])
      throw error
    }
  }

  /** Runs `work` in its turn, and again on a new socket if that one breaks. */
  async #change({ signal, timeout = this.#cluster.timeout }: CallOptions, work: (socket: RoomSocket) => Promise<void>): Promise<void> {
    const scope = new Scope(this.#scope.signal, signal).expireIn(timeout, 'no result in time: check `ebla status`, or raise the timeout')
    const tries = async () => {
      while (!scope.error) {
        if (this.#socket.scope.error) await this.#replace()
        try {
          return await work(this.#socket)
        } catch (error) {
          if (!this.#socket.scope.error) throw error
        }
      }
    }
    await scope.race(this.#inTurn(tries)).finally(() => scope.release())
  }

  #inTurn(work: () => Promise<void>): Promise<void> {
    const done = this.#turn.then(work)
    this.#turn = done.catch(() => {})
    return done
  }

  /** Replaces the socket whenever it breaks or its token is renewed. */
  async #follow(): Promise<never> {
    for (;;) {
      const socket = this.#socket
      await this.#cluster.credentials.replaced(socket.token, socket.scope)
      await this.#inTurn(async () => (socket === this.#socket ? this.#replace() : undefined))
    }
  }

  async #replace(): Promise<void> {
    const old = this.#socket
    if (old.scope.error && !isResumable(old.scope.error)) throw old.scope.error
    if (old.scope.error) await this.#scope.sleep(backoffMs(3))
    const overlap = (this.#overlap = new Overlap())
    const connection = await this.#connect({ resumes: true })
    await leave(old, this.#selections.all().filter(isGroup))
    await old.scope.sleep(OVERLAP_MS)
    await old.ping()
    const hasGap = connection.hasGap || old.scope.error
    old.scope.abort(CLOSED)
    this.#overlap = undefined
    if (hasGap) for (const gap of this.#selections.gaps()) this.#deliver(gap)
    this.#adopt(connection, overlap)
  }

  #connect(options: RetryOptions): Promise<Connection> {
    const selections = this.#selections.all()
    const [plain, groups] = [selections.filter(selection => !isGroup(selection)), selections.filter(isGroup)]
    let triesInGroups = 0
    return this.#cluster.retry({ ...options, signal: this.#scope.signal }, async attempt => {
      const socket = new Socket<WireEvent>(this.#scope, attempt)
      const held: RoomEvent[] = []
      const noteProgress = () => attempt.scope.expireIn(attempt.silenceMs)
      const joinAll = (some: Selection[]) => Promise.all(some.map(selection => join(socket, selection).then(noteProgress)))
      listen(socket, event => held.push(event))
      await socket.open(this.#cluster.transport, ROOMS_PATH)
      // Groups come last, so a socket that gets a message for a group also gets the copies that count as repeats.
      await joinAll(plain)
      if (groups.length) triesInGroups++
      await joinAll(groups)
      void socket.keepAlive()
      return { socket, held, hasGap: triesInGroups > 1 }
    })
  }

  #adopt({ socket, held }: Connection, repeats: Overlap): void {
    const receive = (event: RoomEvent) => {
      this.#overlap?.record(event, room => this.#selections.copies(room))
      if (!repeats.isRepeat(event)) this.#deliver(event)
    }
    this.#socket = socket
    listen(socket, receive)
    repeats.withoutStale(held).forEach(receive)
  }

  #deliver(event: RoomEvent): void {
    if (event.type === 'missed') this.#selections.noteGap(event)
    if (event.type === 'message' && this.#selections.reportGap(event.room)) event.missed = true
    if (event.type !== 'message' && !this.#wantsEvents) return
    this.#unreadBytes += weight(event)
    if (this.#unreadBytes <= UNREAD_BYTES_MAX) this.#inbox.push(event)
    else this.#scope.abort(new EblaError('SUBSCRIBER_TOO_SLOW', 'the subscription has 32 MiB of unread messages: read faster, or close it'))
  }
}

const isGroup = ({ group }: Selection) => group !== undefined

function listen(socket: RoomSocket, receive: (event: RoomEvent) => void): void {
  socket.onEvent = wire => {
    const event = toEvent(wire)
    if (event) receive(event)
  }
}

async function join(socket: RoomSocket, selection: Selection): Promise<void> {
  const { name, state, presence } = selection
  // The refusal of a plain room names the room, and has no id.
  const isRefusal = ({ details }: EblaError) => typeof details.room === 'string' && escape(unescape(details.room, details as Escapable)) === escape(name)
  await socket.request({ type: 'join', ...toWire(selection), state, presence }, isRefusal)
}

/** A leave has no answer, but the server handles requests in order. */
async function leave(socket: RoomSocket, selections: Selection[]): Promise<void> {
  for (const selection of selections) socket.send({ type: 'leave', ...toWire(selection) })
  if (selections.length) await socket.ping()
}

/** The approximate memory of a queued event. */
function weight(event: RoomEvent): number {
  if (event.type === 'missed') return (event.room ?? event.prefix).length + 100
  return event.room.length + (event.type === 'message' ? event.message : event.member.state).length + 100
}
