// Makes the exports of a validator from the plugin's function `validate`. Holds no policy.
//
// names.js gives the exports their names in the contract, which are not identifiers.

import { Bytes, Metadata, placeDescription, placeParamsError, zeroed } from "./rejoin";
import { checkParams, describe, validate } from "./validator";
import { Write } from "./write";

export { rejoin_initialize, rejoin_realloc } from "./rejoin";

export function rejoin_describe(): usize {
  return placeDescription(describe());
}

export function rejoin_check_params(params: usize, length: u32): usize {
  return placeParamsError(checkParams(new Bytes(params, length)));
}

export function rejoin_validate(
  key: usize,
  keyLength: u32,
  value: usize,
  valueLength: u32,
  _contentType: usize,
  _contentTypeLength: u32,
  _metadata: usize,
  _metadataLength: u32,
  _writtenAtMs: u64,
  _valueExtras: usize,
  _valueExtrasLength: u32,
  extras: usize,
  extrasLength: u32,
  params: usize,
  paramsLength: u32,
): usize {
  const write = new Write(
    new Bytes(key, keyLength),
    new Bytes(value, valueLength),
    new Metadata(extras, extrasLength),
    new Bytes(params, paramsLength),
  );
  const refusal = validate(write);
  const at = zeroed(20);
  if (refusal) {
    store<u8>(at, 1);
    Bytes.of(refusal.code).put(at + 4);
    Bytes.of(refusal.message).put(at + 12);
  }
  return at;
}
