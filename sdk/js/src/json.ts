// JSON with exact integers. A large integer passes the built-in parser as a string with a random prefix.

/** Integers that a `number` cannot hold are `bigint`. */
export type Json = null | boolean | number | bigint | string | Json[] | { [name: string]: Json }

const PREFIX = `bigint${Math.random().toString(36).slice(2)}:`
const PREFIXED = new RegExp(`"${PREFIX}(-?\\d+)"`, 'g')

export function parse<T>(text: string): T {
  if (!/[:,[\s]-?\d{16}/.test(text)) return JSON.parse(text) as T
  let inString = false
  const quoted = text.replace(/\\.|"|-?\d[\d.eE+-]*/g, token => {
    if (token === '"') inString = !inString
    return !inString && /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${PREFIX}${token}"` : token
  })
  const revive = (_: string, value: unknown) => (typeof value === 'string' && value.startsWith(PREFIX) ? BigInt(value.slice(PREFIX.length)) : value)
  return JSON.parse(quoted, revive) as T
}

export function stringify(data: unknown): string {
  // It reads the holder, because some programs define `BigInt.prototype.toJSON`.
  function quote(this: Record<string, unknown>, name: string, value: unknown) {
    const original = this[name]
    return typeof original === 'bigint' ? `${PREFIX}${original}` : value
  }
  return JSON.stringify(data, quote).replace(PREFIXED, '$1')
}
