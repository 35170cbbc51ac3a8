// The package as users get it. Each program must exit by itself.

import { deepEqual, equal, ok } from 'node:assert/strict'
import { cpSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { run } from './dev.mjs'
import { client, dev } from './fixture.mjs'

const read = path => readFileSync(`../../${path}`, 'utf8')
const manifest = JSON.parse(read('sdk/js/package.json'))

async function runsFirstProgram(source) {
  const [, program, output] = read('docs/typescript.md').match(/```js\n(.*?)```\s*```text\n(.*?)```/s) ?? []
  const cwd = mkdtempSync(`${dev.directory}/app-`)
  writeFileSync(`${cwd}/package.json`, '{}')
  writeFileSync(`${cwd}/first.mjs`, program.replace('http://127.0.0.1:7480', dev.url))
  await run('npm', ['install', source], { cwd })
  deepEqual(readdirSync(`${cwd}/node_modules`).filter(name => !name.startsWith('.')), ['ebla'])
  await client().delete('towns', 'visits')
  equal((await run('node', ['first.mjs'], { cwd, env: dev.env })).stdout, output)
}

export default {
  'both manifests agree, and have the version of the workspace'() {
    const root = JSON.parse(read('package.json').replaceAll('sdk/js/', ''))
    for (const field of ['version', 'engines', 'files', 'types', 'exports']) deepEqual(root[field], manifest[field])
    deepEqual({ ...manifest.devDependencies, ...root.devDependencies }, manifest.devDependencies)
    ok(read('Cargo.toml').includes(`\nversion = "${manifest.version}"`))
  },

  'from a tarball': () => runsFirstProgram(resolve(`ebla-${manifest.version}.tgz`)),

  async 'from a git URL'() {
    const cwd = mkdtempSync(`${dev.directory}/git-`)
    for (const path of ['.gitignore', 'LICENSE-APACHE', 'LICENSE-MIT', 'package.json', 'layers/replica/js', 'sdk/js']) {
      cpSync(`../../${path}`, `${cwd}/${path}`, { recursive: true })
    }
    const author = ['-c', 'user.name=test', '-c', 'user.email=test@example.com', '-c', 'commit.gpgsign=false']
    for (const command of ['init', 'add .', 'commit -m sources']) await run('git', [...author, ...command.split(' ')], { cwd })
    await runsFirstProgram(`git+file://${cwd}`)
  },

  async 'an idle client does not keep its process alive'() {
    const program = `
      const db = (await import('ebla')).connect('${dev.url}', { token: process.env.EBLA_TOKEN })
      const room = await db.subscribe('exit')
      await db.publish('exit', 'bye')
      for await (const { message } of room) { console.log(message); break }
      for await (const event of db.watch('t', { resolved: true })) break
      await db.sql('SELECT 1')`
    deepEqual({ ...(await run('node', ['--input-type=module', '-e', program], { env: dev.env })) }, { stdout: 'bye\n', stderr: '' })
  },
}
