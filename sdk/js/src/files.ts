// The files of buckets.

import { type Bytes, type Query, queryString, tablePath, toBinary, toBytes } from './bytes.js'
import type { Cluster } from './cluster.js'
import { check, checkFields, nullIf } from './error.js'
import { DOWNLOAD_BYTES_MAX } from './limits.js'
import { list, type ListOptions } from './pages.js'
import type { ReadOptions, WriteOptions } from './rows.js'
import { checkOptions } from './scope.js'
import { readBytes } from './transport.js'

export interface FileInfo {
  path: string
  size: number
  sha256: string
  contentType: string
  ts: bigint
  /** Only `describeFile` returns it. */
  meta?: Record<string, string>
}

export interface Folder {
  folder: string
}

export interface DeleteFileOptions extends WriteOptions {
  if?: { absent: true } | { sha256: string }
}

export interface PutFileOptions extends DeleteFileOptions {
  /** The default is the type of the `Blob`, or else that of the path's extension. */
  contentType?: string
  meta?: Record<string, string>
}

export interface GetFileOptions extends ReadOptions {
  /** The first byte. */
  offset?: number
  /** The most bytes to return. */
  length?: number
  /** Fails with `FILE_NOT_FOUND` unless the file has this hash. It keeps several reads on one version. */
  sha256?: string
}

export interface ListFilesOptions extends ListOptions, ReadOptions {
  prefix?: string
  /** Starts after this path. */
  after?: string
  /** Lists each folder below the prefix in place of its files. */
  folders?: boolean
}

export type WireFile = Omit<FileInfo, 'contentType' | 'ts'> & { content_type: string; ts: string }

export function decodeFile({ path, size, sha256, content_type, ts, meta }: WireFile): FileInfo {
  return { path, size, sha256, contentType: content_type, ts: BigInt(ts), ...(meta && { meta }) }
}

export async function put(cluster: Cluster, bucket: string, path: string, data: Bytes | Blob, options: PutFileOptions): Promise<FileInfo> {
  checkOptions(options, 'contentType', 'meta', 'if', 'ack')
  const headers = conditionHeaders(options)
  const type = options.contentType ?? (data instanceof Blob ? data.type : '')
  check(/^[ -~]*$/.test(type), 'contentType must be printable ASCII, such as image/png')
  if (type) headers['content-type'] = type
  if (options.meta) headers['ebla-meta'] = queryString(options.meta)
  const request = { method: 'PUT', path: filePath(bucket, path, { ack: options.ack }), headers, body: data instanceof Blob ? data : toBytes(data) }
  return decodeFile(await cluster.write(request, { ...options, transfers: true }))
}

export async function download(cluster: Cluster, bucket: string, path: string, options: GetFileOptions): Promise<{ type?: string; bytes: Uint8Array }> {
  checkOptions(options, 'offset', 'length', 'sha256', 'at')
  const { offset = 0, length, sha256, at } = options
  check(Number.isSafeInteger(offset) && offset >= 0, 'offset must be a whole number, at least 0')
  check(length === undefined || (Number.isSafeInteger(length) && length > 0), 'length must be a whole number above 0')
  const headers = offset || length ? { range: `bytes=${offset}-${length ? offset + length - 1 : ''}` } : undefined
  return cluster.read({ path: filePath(bucket, path, { sha256, at }), headers }, { ...options, transfers: true }, async response => {
    check(Number(response.header('content-length') ?? 0) <= DOWNLOAD_BYTES_MAX, 'the file exceeds 1 GiB: read it in parts, with offset and length')
    return { type: response.header('content-type'), bytes: await readBytes(response) }
  })
}

export async function url(cluster: Cluster, bucket: string, path: string, options: GetFileOptions): Promise<string> {
  const { type, bytes } = await download(cluster, bucket, path, options)
  // An object URL has the page's origin, where the scripts of an SVG would run once it is opened in a tab.
  if (type && /xml/i.test(type)) return `data:image/svg+xml;base64,${btoa(toBinary(bytes))}`
  return URL.createObjectURL(new Blob([bytes as BlobPart], { type }))
}

export async function describe(cluster: Cluster, bucket: string, path: string, options: ReadOptions): Promise<FileInfo | null> {
  checkOptions(options, 'at')
  const request = { path: filePath(bucket, path, { describe: true, at: options.at }) }
  return cluster.read<WireFile>(request, options).then(decodeFile, nullIf('FILE_NOT_FOUND'))
}

export async function* entries(cluster: Cluster, bucket: string, options: ListFilesOptions): AsyncGenerator<FileInfo | Folder, void> {
  checkOptions(options, 'prefix', 'after', 'folders', 'limit', 'at')
  const { prefix, after, folders, at } = options
  for await (const wire of list<WireFile | Folder>(cluster, tablePath(bucket, '/files', { prefix, after, folders, at }), options)) {
    yield 'folder' in wire ? wire : decodeFile(wire)
  }
}

export async function remove(cluster: Cluster, bucket: string, path: string, options: DeleteFileOptions): Promise<boolean> {
  checkOptions(options, 'if', 'ack')
  const request = { method: 'DELETE', path: filePath(bucket, path, { ack: options.ack }), headers: conditionHeaders(options) }
  return (await cluster.write<{ deleted: boolean }>(request, options)).deleted
}

const filePath = (bucket: string, path: string, query: Query) => tablePath(bucket, '/files/-', { path: toBytes(path), ...query })

function conditionHeaders({ if: condition }: DeleteFileOptions): Record<string, string> {
  if (condition === undefined) return {}
  checkFields(condition, ['absent', 'sha256'])
  const isValid = 'sha256' in condition ? /^[\da-f]{64}$/.test(condition.sha256) : condition.absent
  check(isValid && Object.keys(condition).length === 1, 'the condition must be { absent: true }, or { sha256 } with 64 hexadecimal digits')
  return 'sha256' in condition ? { 'if-match': `"${condition.sha256}"` } : { 'if-none-match': '*' }
}
