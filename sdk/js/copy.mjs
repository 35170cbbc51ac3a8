// Copies the offline replica, which servers also deliver, and the licences into the package.

import { copyFileSync } from 'node:fs'
import { basename } from 'node:path'

for (const file of ['layers/replica/js/replica.js', 'layers/replica/js/replica.d.ts', 'LICENSE-APACHE', 'LICENSE-MIT']) {
  copyFileSync(`../../${file}`, `dist/${basename(file)}`)
}
