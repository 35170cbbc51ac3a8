import js from '@eslint/js'
import ts from 'typescript-eslint'

export default [
  { ignores: ['dist'] },
  js.configs.recommended,
  // tsc checks names, and knows the globals.
  { rules: { 'no-undef': 'off' } },
  ...ts.configs.recommendedTypeChecked.map(config => ({ ...config, files: ['src/*.ts'] })),
  { files: ['src/*.ts'], languageOptions: { parserOptions: { project: true } } },
]
