// Runs a bucket's resolver in the client, with jco. README.md has the steps and the differences from a node.
//
// Takes clients and messages of grpc-js, loaded with `defaults: true`. Does not limit the guest's fuel or memory.
//
// Invariant: the guest gets the arguments that a node gives it, in a fresh instance for each set of siblings.

import { createHash } from 'node:crypto'
import { createRequire } from 'node:module'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'

// Unlike a plain import, this also searches NODE_PATH.
const { transpile } = await import(pathToFileURL(createRequire(import.meta.url).resolve('@bytecodealliance/jco')))

const CORE_MODULE_HEADER = Buffer.from('\0asm\x01\0\0\0')
const IMPORTS = { 'rejoin:plugin/log': { emit () {} } }
// Appended to jco's output. The name keeps the data URL out of stack traces.
const EPILOGUE = '\n//# sourceURL=plugin.js'
const deadline = () => ({ deadline: Date.now() + 60_000 })

// A compiled resolver with the params of its binding.
export class Resolver {
  #start
  #isThreeWay

  // Downloads and compiles the resolver that is bound to the bucket now.
  static async ofBucket ({ buckets, plugins }, bucket) {
    const described = await promisify(buckets.describe).call(buckets, { bucket }, deadline())
    const binding = described.bucket.properties.resolver
    if (!binding) throw new Error(`the bucket ${bucket} has no resolver`)
    return new Resolver(await compile(await download(plugins, bucket, binding.plugin)), binding)
  }

  // `start` is the result of `compile`.
  constructor (start, binding) {
    this.binding = binding
    this.#start = start
    this.#isThreeWay = start()['rejoin:plugin/about@1.0.0'].describe().extras.some(({ name }) => name === 'three-way')
  }

  // Resolves the `siblings` of a GetResponse to `{ values, reason }`. Throws if the guest traps.
  //
  // No value: not found, or deleted. Several: the resolver kept the siblings, for `reason`.
  resolve (key, siblings, ancestor) {
    const stored = canonical(siblings)
    if (stored.length < 2) return resolved(stored)
    const { params } = this.binding
    const instance = this.#start()
    const upcaster = instance['rejoin:upcaster/upcaster@1.0.0']
    const upgrade = (value) => upcaster ? upcaster.upgrade(key, value, params) : value
    const given = stored.map((old) => ({ ...old, value: upgrade(old.value) })).sort(compareVersions)
    const extras = this.#isThreeWay && ancestor ? [{ name: 'ancestor', value: upgrade(ancestor) }] : []
    const { tag, val } = instance['rejoin:plugin/resolver@1.0.0'].resolve(key, given, extras, params)
    switch (tag) {
      case 'merged': return resolved([{ value: val }])
      case 'deleted': return resolved([])
      case 'keep-siblings': return resolved(stored, val)
      case 'pick':
        if (val >= given.length) throw new Error(`the resolver picked ${val} of ${given.length} siblings`)
        return resolved([given[val]])
    }
  }
}

// The plugin as a component. The digest covers the uploaded bytes, not the node's wrapping of a core module.
export async function download (plugins, bucket, digest) {
  const fetch = async (form) => {
    const replies = await plugins.download({ bucket, digest, ...form }, deadline()).toArray()
    return Buffer.concat(replies.map(({ chunk }) => chunk))
  }
  const uploaded = await fetch()
  const found = createHash('sha256').update(uploaded).digest('hex')
  if (found !== digest) throw new Error(`the download has the digest ${found}, expected ${digest}`)
  return CORE_MODULE_HEADER.equals(uploaded.subarray(0, 8)) ? fetch({ asComponent: true }) : uploaded
}

// Compiles a component once, and returns a function that makes a fresh instance of it.
export async function compile (component) {
  const { files } = await transpile(component, { name: 'plugin', instantiation: 'sync' })
  const names = Object.keys(files).filter((name) => name.endsWith('.wasm'))
  const modules = new Map(names.map((name) => [name, new WebAssembly.Module(files[name])]))
  const source = Buffer.concat([Buffer.from(files['plugin.js']), Buffer.from(EPILOGUE)])
  const { instantiate } = await import(`data:text/javascript;base64,${source.toString('base64')}`)
  return () => instantiate((name) => modules.get(name), IMPORTS)
}

function resolved (versions, reason = '') {
  return { values: versions.map(({ value }) => Buffer.from(value)), reason }
}

// The live versions in order. Equal writes of clients all stay; equal results of one resolver count once.
function canonical (siblings) {
  const nowMs = Date.now()
  return siblings
    .filter(({ tombstone }) => !tombstone)
    .map(versionOf)
    .filter(({ expiresAtMs }) => expiresAtMs > nowMs)
    .sort(compareVersions)
    .filter((version, at, live) => !(at > 0 && version.mergedBy && compareVersions(live[at - 1], version) === 0))
}

function versionOf ({ value, mergedBy }) {
  return {
    value: value.value,
    contentType: value.contentType,
    metadata: Object.entries(value.metadata).sort(compareTexts),
    writtenAtMs: BigInt(String(value.writtenAtMs)),
    extras: [],
    mergedBy,
    expiresAtMs: Number(value.expiresAtMs ?? Number.MAX_SAFE_INTEGER)
  }
}

function compareVersions (a, b) {
  return Buffer.compare(a.value, b.value) ||
    compareTexts([a.contentType, ...a.metadata.flat()], [b.contentType, ...b.metadata.flat()]) ||
    Number(a.writtenAtMs - b.writtenAtMs) ||
    compareTexts([a.mergedBy], [b.mergedBy]) ||
    a.expiresAtMs - b.expiresAtMs
}

// Compares lists of strings by their UTF-8. JavaScript compares UTF-16, which gives another order above U+FFFF.
function compareTexts (a, b) {
  for (let at = 0; at < Math.min(a.length, b.length); at++) {
    if (a[at] !== b[at]) return Buffer.compare(Buffer.from(a[at]), Buffer.from(b[at]))
  }
  return a.length - b.length
}
