// The entry point for Node.js. It differs from index.ts only in its transport.

import { toBinary } from './bytes.js'
import { Client, type ConnectOptions } from './client.js'
import { check } from './error.js'
import { NodeTransport } from './node-transport.js'

export * from './index.js'

export function connect(urls: string | readonly string[], options: ConnectOptions = {}): Client {
  const ca = options?.ca
  check(ca === undefined || toBinary(ca).includes('-----BEGIN'), 'ca must be PEM: give the contents of the file, not its path')
  return new Client(urls, options, new NodeTransport(ca))
}
