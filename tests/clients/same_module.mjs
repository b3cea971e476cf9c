// A downloaded resolver gives the node's bytes with jco: 10,000 random sibling sets, an ancestor, an upcaster.
//
// Stops at the first difference. Repeats what a busy node did not do, so that every set is compared.
//
// Usage: same_module.mjs HOST:PORT     an address of a node; ./run starts one

import assert from 'node:assert/strict'
import { randomInt } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import path from 'node:path'
import { Readable } from 'node:stream'
import { setTimeout } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { Resolver } from '../../examples/local-resolver/resolver.mjs'

const require = createRequire(import.meta.url)
const grpc = require('@grpc/grpc-js')
const loader = require('@grpc/proto-loader')

const ROOT = fileURLToPath(new URL('../..', import.meta.url))
const SETS = 10000
// Few: the memories of fresh instances cause many full garbage collections, whose cost grows with the heap.
const SETS_AT_ONCE = 250
const DEADLINE_MS = 300_000
const RETRY_PAUSE_MS = 200
const BUSY_REASONS = /^R(003|006|009|010)/
const BUSY_CODES = [grpc.status.DEADLINE_EXCEEDED, grpc.status.RESOURCE_EXHAUSTED, grpc.status.UNAVAILABLE]
// The last two have one order in UTF-8 and the other in UTF-16.
const SKUS = ['milk', 'egg', 'käse', 'チーズ', 'a"b', '\\\n', '\uff5e', '\u{1f9c0}']
const NOT_CARTS = ['', [0xff, 0], '[]', '{"items":', '{"items":{"milk":-1}}']
const deadline = () => ({ deadline: Date.now() + DEADLINE_MS })

const names = ['kv', 'buckets', 'plugins'].map((name) => `rejoin/v1/${name}.proto`)
const loaded = loader.loadSync(names, { includeDirs: [path.join(ROOT, 'proto')], defaults: true })
const v1 = grpc.loadPackageDefinition(loaded).rejoin.v1
const clients = [v1.Kv, v1.Buckets, v1.Plugins].map((Client) => new Client(process.argv[2], grpc.credentials.createInsecure()))
const [kv, buckets, plugins] = clients

async function main () {
  const seed = BigInt(process.env.REJOIN_SEED || randomInt(2 ** 32))
  console.log(`REJOIN_SEED=${seed}`)
  await randomSetsResolveEqually(generator(seed))
  await ancestorReachesAThreeWayResolver()
  await siblingsAreUpgradedBeforeTheMerge()
  clients.forEach((client) => client.close())
}

async function randomSetsResolveEqually (below) {
  const bucket = await createBucket('plugins/bin/shopping-cart.wasm')
  let [compared, kept] = [0, 0]
  while (compared < SETS) {
    const keys = Array.from({ length: SETS_AT_ONCE }, (_, number) => `cart/${compared + number}`)
    await put(bucket, keys.flatMap((key) => Array.from({ length: 2 + below(3) }, () => ({ key, value: randomValue(below) }))))
    const results = await compare(bucket, keys)
    compared += results.length
    kept += results.filter((values) => values.length > 1).length
  }
  check(`${SETS} sibling sets resolve to the node's bytes`, compared, SETS)
  check(`most are merged, ${kept} keep their siblings`, kept > 0 && kept < SETS / 2, true)
}

async function ancestorReachesAThreeWayResolver () {
  const bucket = await createBucket('plugins/corpus/bin/three-way-lines.wasm', { ancestors: 2 })
  const [{ context }] = await put(bucket, [{ key: 'k', value: 'a\nb' }])
  await put(bucket, ['b', 'a\nb\nc'].map((value) => ({ key: 'k', value, context })))
  check('a three-way resolver gets the ancestor', await compare(bucket, ['k']), [[Buffer.from('b\nc')]])
}

async function siblingsAreUpgradedBeforeTheMerge () {
  const bucket = await createBucket('plugins/corpus/bin/upgraded-tags.wasm')
  await put(bucket, ['v1:pear,apple', 'v2:plum'].map((value) => ({ key: 'k', value })))
  check('siblings are upgraded before the merge', await compare(bucket, ['k']), [[Buffer.from('v2:apple;pear;plum')]])
}

function check (what, found, expected) {
  assert.deepEqual({ [what]: found }, { [what]: expected })
  console.log(`ok  ${what}`)
}

// Returns a function that draws an integer below its argument. Knuth's linear congruential generator: Math.random takes no seed.
function generator (state) {
  return (bound) => {
    state = BigInt.asUintN(64, state * 6364136223846793005n + 1442695040888963407n)
    return Number(state >> 32n) % bound
  }
}

function randomValue (below) {
  const choose = (list) => list[below(list.length)]
  if (below(30) === 0) return choose(NOT_CARTS)
  const items = Array.from({ length: below(4) }, () => [choose(SKUS), below(choose([8, 2 ** 32]))])
  return JSON.stringify({ items: Object.fromEntries(items) }, null, below(2))
}

// Creates a bucket that is named after its resolver and merges only on get. Returns the name and the downloaded resolver.
async function createBucket (plugin, moreProperties) {
  const bucket = path.basename(plugin, '.wasm')
  const wasm = readFileSync(path.join(ROOT, plugin))
  const progress = await send(plugins.upload(deadline()), [{ start: { sizeBytes: wasm.length } }, { chunk: wasm }])
  const properties = {
    n: 1,
    ack: 'ACK_BUFFERED',
    edits: false,
    mergeOnPut: false,
    resolver: { plugin: progress.at(-1).pushed.plugin.digest },
    resolverLimits: { wallMs: 2000, fuelPerSecond: 1e12 },
    ...moreProperties
  }
  await promisify(buckets.create).call(buckets, { bucket, properties }, deadline())
  return { bucket, resolver: await Resolver.ofBucket({ buckets, plugins }, bucket) }
}

function put ({ bucket }, puts) {
  return batch('batchPut', puts.map(({ key, value, context }) => ({ bucket, key: Buffer.from(key), value: Buffer.from(value), context })))
}

// The values of each key. Throws unless the client and the node agree on them, and on the reason for siblings.
async function compare ({ bucket, resolver }, keys) {
  const responses = await batch('batchGet', keys.map((key) => ({ bucket, key: Buffer.from(key), withSiblings: true })))
  const results = []
  for (const [place, key] of keys.entries()) {
    const got = responses[place]
    assert.ok(got.siblings.length >= 2, `${key} has no siblings`)
    const local = resolver.resolve(Buffer.from(key), got.siblings, got.ancestor)
    assert.deepEqual({ key, ...local }, { key, values: got.values.map(({ value }) => value), reason: got.resolved.reason })
    results.push(local.values)
  }
  return results
}

// The responses in the order of the requests. A repeated put may add a sibling, which both sides then see.
async function batch (method, requests) {
  const responses = []
  const endMs = Date.now() + DEADLINE_MS
  let places = [...requests.keys()]
  while (true) {
    let busy
    for (const { index, response, error } of await send(kv[method](deadline()), places.map((place) => requests[place]))) {
      if (BUSY_CODES.includes(error?.code) || BUSY_REASONS.test(response?.resolved?.reason)) {
        busy = error?.message ?? response.resolved.reason
      } else {
        assert.ifError(error)
        responses[places[Number(index)]] = response
      }
    }
    places = places.filter((place) => !responses[place])
    if (places.length === 0) return responses
    assert.ok(Date.now() < endMs, `the node is still busy after ${DEADLINE_MS} ms: ${busy}`)
    await setTimeout(RETRY_PAUSE_MS)
  }
}

// Writes the requests to a streaming call, and returns all its replies.
function send (call, requests) {
  return Readable.from(requests).pipe(call).toArray()
}

await main()
