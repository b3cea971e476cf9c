// The exports of a resolver by the canonical ABI, answered with resolver.ts.
//
// names.js gives them their names in the contract, which are no identifiers.
//
// Invariant: what is handed out stays where it is, since the instance ends with the call.

import { Bytes, Metadata, placeDescription, placeParamsError, Save, Siblings, zeroed } from "./rejoin";
import { checkParams, describe, finish, resolve } from "./resolver";

export { rejoin_initialize, rejoin_realloc } from "./rejoin";

export function rejoin_describe(): usize {
  return placeDescription(describe());
}

export function rejoin_check_params(params: usize, length: u32): usize {
  return placeParamsError(checkParams(new Bytes(params, length)));
}

export function rejoin_resolve(
  key: usize,
  keyLength: u32,
  siblings: usize,
  siblingsLength: u32,
  extras: usize,
  extrasLength: u32,
  params: usize,
  paramsLength: u32,
): usize {
  const resolution = resolve(
    new Bytes(key, keyLength),
    new Siblings(siblings, siblingsLength),
    new Metadata(extras, extrasLength).get("ancestor"),
    new Bytes(params, paramsLength),
  );
  const at = zeroed(12);
  store<u8>(at, resolution.tag);
  store<u32>(at, resolution.first, 4);
  store<u32>(at, resolution.second, 8);
  return at;
}

export function rejoin_finish(
  key: usize,
  keyLength: u32,
  merged: usize,
  mergedLength: u32,
  stored: usize,
  storedLength: u32,
  base: usize,
  baseLength: u32,
  to: usize,
  toLength: u32,
  params: usize,
  paramsLength: u32,
): usize {
  const finished = finish(
    new Save(
      new Bytes(key, keyLength),
      new Bytes(merged, mergedLength),
      new Bytes(stored, storedLength),
      new Bytes(base, baseLength),
      new Bytes(to, toLength),
      new Bytes(params, paramsLength),
    ),
  );
  const at = zeroed(12);
  store<bool>(at, finished.isRefused);
  finished.bytes.put(at + 4);
  return at;
}
