// The client's side of WebSocket framing (RFC 6455, section 5), for text messages without extensions.

import { createHash, randomFillSync } from 'node:crypto'
import type { Socket } from 'node:net'
import { SOCKET_SILENCE_MS } from './limits.js'
import type { RawSocket, SocketOptions } from './transport.js'

const [CONTINUATION, TEXT, CLOSE, PING, PONG] = [0, 1, 8, 9, 10]
const [FINAL, MASKED] = [0x80, 0x80]
/** A log message has 8 MiB, and JSON takes up to six characters for a byte. */
const MESSAGE_BYTES_MAX = 64 * 2 ** 20

export const acceptKey = (key: string) => createHash('sha1').update(`${key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`).digest('base64')

export class NodeWebSocket implements RawSocket {
  readonly #socket: Socket

  constructor(socket: Socket, { onMessage, onClose }: SocketOptions) {
    // An idle socket must not keep the process alive. The timers of calls and subscriptions do.
    this.#socket = socket.setNoDelay().unref()
    const parser = this.#parse(onMessage)
    let wanted = parser.next()
    socket.on('readable', () => {
      while (!wanted.done) {
        const bytes = socket.read(wanted.value) as Buffer | null
        if (!bytes || bytes.length < wanted.value) return
        wanted = parser.next(bytes)
      }
      socket.destroySoon()
    })
    socket.on('error', onClose).on('end', onClose).on('close', onClose)
  }

  send(text: string): void {
    this.#write(TEXT, Buffer.from(text))
  }

  close(code: number): void {
    this.#write(CLOSE, Buffer.of(code >> 8, code))
    this.#socket.end().setTimeout(SOCKET_SILENCE_MS, () => this.#socket.destroy())
  }

  /** Yields how many bytes it needs next, and is resumed with them. It returns when the connection must end. */
  *#parse(onMessage: (text: string) => void): Generator<number, void, Buffer> {
    const fragments: Buffer[] = []
    for (let size = 0; ; ) {
      const [first, short] = yield 2
      const length = short === 126 ? (yield 2).readUInt16BE() : short === 127 ? Number((yield 8).readBigUInt64BE()) : short
      if (short & MASKED || size + length > MESSAGE_BYTES_MAX) return this.close(1002)
      const payload = length ? yield length : Buffer.alloc(0)
      const opcode = first & ~FINAL
      if (opcode === PING) this.#write(PONG, payload)
      if (opcode === PING || opcode === PONG) continue
      if (opcode !== (fragments.length ? CONTINUATION : TEXT)) return this.close(opcode === CLOSE ? 1000 : 1002)
      fragments.push(payload)
      size = first & FINAL ? 0 : size + length
      if (first & FINAL) onMessage(Buffer.concat(fragments.splice(0)).toString())
    }
  }

  #write(opcode: number, payload: Buffer): void {
    if (!this.#socket.writable) return
    const { length } = payload
    const [short, maskAt] = length < 126 ? [length, 2] : length < 2 ** 16 ? [126, 4] : [127, 10]
    const frame = Buffer.alloc(maskAt + 4 + length)
    frame.set([FINAL | opcode, MASKED | short])
    if (short === 126) frame.writeUInt16BE(length, 2)
    if (short === 127) frame.writeBigUInt64BE(BigInt(length), 2)
    randomFillSync(frame, maskAt, 4)
    for (let at = 0; at < length; at++) frame[maskAt + 4 + at] = payload[at] ^ frame[maskAt + (at % 4)]
    this.#socket.write(frame)
  }
}
