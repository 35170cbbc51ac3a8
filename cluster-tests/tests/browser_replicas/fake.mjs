// Runs in the browser. Replaces WebSocket, so that a test plays the server.

import { equal, eventually } from './expect.mjs'

export class FakeSocket {
  /** @type {FakeSocket[]} */
  static all = []
  /** @type {any[]} */
  sent = []
  state = 'connecting'
  onopen = () => {}
  onclose = () => {}
  onmessage = _event => {}

  constructor(url) {
    this.url = url
    FakeSocket.all.push(this)
  }

  /** Waits for the replica's next socket, and opens it. @returns {Promise<FakeSocket>} */
  static accept() {
    return eventually(() => {
      const socket = FakeSocket.all.find(({ state }) => state === 'connecting')
      if (!socket) throw new Error('the replica does not connect')
      socket.state = 'open'
      socket.onopen()
      return socket
    })
  }

  send(text) {
    if (this.state === 'open') this.sent.push(JSON.parse(text))
  }

  close() {
    this.state = 'closed'
  }

  receive(message) {
    this.onmessage({ data: JSON.stringify(message) })
  }

  /** Waits for `count` messages, and returns all that the replica sent in response. */
  async take(replica, count) {
    await eventually(() => equal(Math.min(this.sent.length, count), count))
    // Transactions run in order, so these outlast the ones that could send more.
    for (let turn = 0; turn < 4; turn++) await replica.status()
    return this.sent.splice(0)
  }
}

Object.assign(globalThis, { WebSocket: FakeSocket })
