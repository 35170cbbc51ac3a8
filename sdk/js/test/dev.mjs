// Starts the binary in EBLA_BIN as a cluster that requires tokens. Its HTTP port takes both TLS and plaintext.

import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'

const { EBLA_BIN = 'ebla' } = process.env
export const run = promisify(execFile)

/**
 * @param {string} origin The origin of the pages that may call it.
 * @param {string[]} flags Further flags of `ebla dev`.
 */
export async function startDev(origin, ...flags) {
  const directory = mkdtempSync(join(tmpdir(), 'ebla-js-'))
  const data = join(directory, 'data')
  const ports = ['--listen', '--http', '--postgres'].flatMap(flag => [flag, '127.0.0.1:0'])
  const child = spawn(EBLA_BIN, ['dev', '--secure', '--servers', '1', '--memory', '128MiB', '--data-dir', data, '--http-origins', origin, ...ports, ...flags])
  const exited = once(child, 'exit')
  process.on('exit', () => child.kill('SIGKILL'))
  let log = ''
  const [address, endpoints] = await new Promise((resolve, reject) => {
    function read(text) {
      log += text
      const found = [/HTTP at https?:\/\/(\S+)\s/, /ready endpoints=(\S+)\s/].map(pattern => log.match(pattern)?.[1])
      if (found.every(Boolean)) resolve(found)
    }
    for (const output of [child.stdout, child.stderr]) output.on('data', read)
    exited.then(() => reject(new Error(`ebla dev has ended:\n${log}`)), reject)
  })
  const [ca, token] = [join(data, 'certificates/ca.crt'), readFileSync(join(data, 'admin.token'), 'utf8').trim()]
  const env = { ...process.env, EBLA_ENDPOINTS: endpoints, EBLA_TLS_CA: ca, EBLA_TOKEN: token }
  return {
    url: `http://${address}`,
    ca: readFileSync(ca),
    token,
    directory,
    env,
    /** Runs a command as the admin, and returns its output. */
    ebla: async (...args) => (await run(EBLA_BIN, [...args, '--timeout', '60s'], { env })).stdout.trim(),
    async stop() {
      child.kill('SIGKILL')
      await exited
      rmSync(directory, { recursive: true, force: true })
    },
  }
}
