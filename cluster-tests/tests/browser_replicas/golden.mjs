// Runs in the browser. Plays a script of layers/replica/tests/scripts.

import { open } from '../../../layers/replica/js/replica.js'
import { equal, eventually, has, reaches, reasonOf } from './expect.mjs'
import { FakeSocket } from './fake.mjs'

function decode(wire) {
  if (wire?.counter) return BigInt(wire.counter)
  return wire?.base64 ? Uint8Array.from(atob(wire.base64), letter => letter.charCodeAt(0)) : wire
}

const operation = op => ({ ...op, key: decode(op.key), value: decode(op.value), delta: op.delta && BigInt(op.delta) })
const outline = ({ conflict, reason, rows }) => [conflict, reason, rows.map(({ key, mine, theirs }) => [key, mine, theirs].map(decode))]

export async function play({ prefix, read_only, steps }) {
  const options = { table: 'golden', prefix: decode(prefix), readOnly: read_only, name: crypto.randomUUID() }
  const names = {}
  const named = data => JSON.parse(JSON.stringify(data).replace(/"\$(\d+)"/g, (_, number) => `"${names[number]}"`))
  let replica = await open(options)
  /** @type {any} */
  let socket

  const actions = {
    write: async ({ write, error }) => equal(await reasonOf(replica.write(write.map(operation))), error),
    resolve: ({ resolve, keep }) => replica.resolve(resolve, keep),
    rows: async ({ rows }) => equal((await replica.scan()).map(Object.values), rows.map(row => row.map(decode))),
    status: async ({ status }) => has(await replica.status(), status),
    conflicts: async ({ conflicts }) => equal((await replica.conflicts()).map(outline), conflicts.map(outline)),
    async connect() {
      dispatchEvent(new Event('online'))
      socket = await FakeSocket.accept()
    },
    async receive({ receive, closes }) {
      socket.receive(named(receive))
      if (closes) await eventually(() => equal(socket.state, 'closed'))
      if (receive.type === 'error') await reaches(replica, { error: { reason: receive.reason, message: receive.message } })
    },
    async restart() {
      await replica.close()
      replica = await open(options)
    },
  }

  for (const [index, step] of steps.entries()) {
    try {
      const { sends = [] } = step
      await actions[Object.keys(step)[0]](step)
      const sent = (await socket?.take(replica, sends.length)) ?? []
      for (const { number, name } of sent.flatMap(message => message.writes ?? [])) names[number] ??= name.match(/^[0-9a-f]{32}$/)[0]
      equal(sent, named(sends))
      if (step.receive && !step.closes) equal(socket.state, 'open')
    } catch (error) {
      throw new Error(`line ${index + 2}: ${error}`)
    }
  }
  await replica.close()
}
