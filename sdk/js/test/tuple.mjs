// Keys made of several values. These tests need no cluster.

import { deepEqual, equal, throws } from 'node:assert/strict'
import { pack, unpack } from 'ebla'

const REFUSED = { name: 'EblaError', reason: 'BAD_REQUEST' }
const bytes = binary => new Uint8Array(Buffer.from(binary, 'latin1'))

export default {
  'the format is that of the manual'() {
    deepEqual(pack(['a\0', 1]), bytes('ta\x01\x01\0i\x80\0\0\0\0\0\0\x01'))
    deepEqual(pack([bytes('\x01\xff'), -1n]), bytes('b\x01\x02\xff\0i\x7f\xff\xff\xff\xff\xff\xff\xff'))
    deepEqual(unpack('tä\0b\0'), ['ä', bytes('')])
  },

  'keys have the order and the prefixes of their tuples'() {
    const binary = ['', '\0', '\0\x02', '\x01', '\x01\0', '\x01\x01', '\x01\x02', '\x02', '\xff'].map(bytes)
    const ascending = [...binary, -(2n ** 63n), -1n, 0n, 9n, 10n, 256n, 2n ** 63n - 1n, '', '\0', 'a', 'a\0', 'ab', '\ufeff', '😀']
    const tuples = [[], ...ascending.flatMap(first => [[first], ...ascending.map(second => [first, second])])]
    const keys = tuples.map(pack)
    deepEqual(keys.toReversed().sort(Buffer.compare).map(unpack), tuples)
    for (const first of ascending) {
      const prefix = pack([first])
      equal(keys.filter(key => !Buffer.compare(key.subarray(0, prefix.length), prefix)).length, 1 + ascending.length)
    }
  },

  'other values and keys are refused'() {
    for (const element of [1.5, NaN, 2 ** 53, 2n ** 63n, -(2n ** 63n) - 1n, '\ud800']) throws(() => pack([element]), REFUSED)
    // @ts-expect-error: not an element
    throws(() => pack([null]), REFUSED)
    // @ts-expect-error: not an array
    throws(() => pack('a'), REFUSED)
    for (const key of ['x\0', 'ta', 'i1234567', 't\xff\0', 'b\x01\0', 'b\x01\x03\0', 'b\0\0']) throws(() => unpack(bytes(key)), REFUSED)
  },
}
