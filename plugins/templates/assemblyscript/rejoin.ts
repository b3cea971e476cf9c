// The records of the plugin contract, version 1, as AssemblyScript sees them.
//
// Reads what the host placed in memory by the canonical ABI: a list or string is a pointer and a length, a
// record its fields in order. Holds no policy; exports.ts chooses what is exported.
//
// Invariant: a call lives in an instance of its own, so memory is handed out and never taken back.

/** Bytes in memory; as a string of the contract they are UTF-8. */
@unmanaged
export class Bytes {
  constructor(
    public at: usize,
    public length: u32,
  ) {}

  static of(text: string): Bytes {
    const length = <u32>String.UTF8.byteLength(text);
    const at = heap.alloc(max<u32>(length, 1));
    String.UTF8.encodeUnsafe(changetype<usize>(text), text.length, at);
    return new Bytes(at, length);
  }

  /** Reads pointer and length from a record. */
  static get(at: usize): Bytes {
    return new Bytes(load<u32>(at), load<u32>(at, 4));
  }

  /** Less than, equal to or greater than zero, byte by byte. */
  static compare(a: Bytes, b: Bytes): i32 {
    const order = memory.compare(a.at, b.at, min(a.length, b.length));
    return order != 0 ? order : a.length < b.length ? -1 : a.length > b.length ? 1 : 0;
  }

  toString(): string {
    return String.UTF8.decodeUnsafe(this.at, this.length);
  }

  byte(place: u32): u8 {
    return load<u8>(this.at + place);
  }

  part(start: u32, end: u32): Bytes {
    return new Bytes(this.at + start, end - start);
  }

  /** Puts pointer and length where a record wants them. */
  put(at: usize): void {
    store<u32>(at, <u32>this.at);
    store<u32>(at, this.length, 4);
  }
}

/** Memory for a record. A field that is left zero is an empty list. */
export function zeroed(size: u32): usize {
  const at = heap.alloc(max<u32>(size, 1));
  memory.fill(at, 0, size);
  return at;
}

/** A sibling of a sample or a test. A field that an object literal omits has its default. */
export class Sibling {
  value: Bytes = Bytes.of("");
  contentType: string = "text/plain";
  /** Pairs of name and value, sorted by name. */
  metadata: string[][] = [];
  writtenAtMs: u64 = 1700000000000;
}

const SIBLING_BYTES: u32 = 40;
const ENTRY_BYTES: u32 = 16;

/** The siblings as the host placed them. */
@unmanaged
export class Siblings {
  constructor(
    private at: usize,
    public length: u32,
  ) {}

  /** Places siblings as the host does. */
  static of(siblings: Sibling[]): Siblings {
    const list = zeroed(SIBLING_BYTES * siblings.length);
    for (let i = 0; i < siblings.length; i++) {
      const at = list + SIBLING_BYTES * i;
      siblings[i].value.put(at);
      Bytes.of(siblings[i].contentType).put(at + 8);
      putMetadata(siblings[i].metadata, at + 16);
      store<u64>(at, siblings[i].writtenAtMs, 24);
    }
    return new Siblings(list, siblings.length);
  }

  /** Puts pointer and length where a record wants them. */
  put(at: usize): void {
    new Bytes(this.at, this.length).put(at);
  }

  private field(place: u32, offset: u32): Bytes {
    return Bytes.get(this.at + place * SIBLING_BYTES + offset);
  }

  value(place: u32): Bytes {
    return this.field(place, 0);
  }

  contentType(place: u32): Bytes {
    return this.field(place, 8);
  }

  metadata(place: u32): Metadata {
    const list = this.field(place, 16);
    return new Metadata(list.at, list.length);
  }

  writtenAtMs(place: u32): u64 {
    return load<u64>(this.at + place * SIBLING_BYTES, 24);
  }
}

/** The metadata entries of one sibling, sorted by name. A list of extras has the same layout. */
@unmanaged
export class Metadata {
  constructor(
    private at: usize,
    public length: u32,
  ) {}

  name(place: u32): Bytes {
    return Bytes.get(this.at + place * ENTRY_BYTES);
  }

  value(place: u32): Bytes {
    return Bytes.get(this.at + place * ENTRY_BYTES + 8);
  }

  /** The value of the entry with this name, or null. */
  get(name: string): Bytes | null {
    const wanted = Bytes.of(name);
    for (let i: u32 = 0; i < this.length; i++) {
      if (Bytes.compare(this.name(i), wanted) == 0) return this.value(i);
    }
    return null;
  }
}

function putMetadata(entries: string[][], at: usize): void {
  const list = zeroed(ENTRY_BYTES * entries.length);
  for (let i = 0; i < entries.length; i++) {
    Bytes.of(entries[i][0]).put(list + ENTRY_BYTES * i);
    Bytes.of(entries[i][1]).put(list + ENTRY_BYTES * i + 8);
  }
  new Bytes(list, entries.length).put(at);
}

/** One case of the variant `resolution`. */
@unmanaged
export class Resolution {
  private constructor(
    public tag: u8,
    public first: u32,
    public second: u32,
  ) {}

  static merged(value: Bytes): Resolution {
    return new Resolution(0, <u32>value.at, value.length);
  }

  static deleted(): Resolution {
    return new Resolution(1, 0, 0);
  }

  static pick(place: u32): Resolution {
    return new Resolution(2, place, 0);
  }

  static keepSiblings(reason: string): Resolution {
    const text = Bytes.of(reason);
    return new Resolution(3, <u32>text.at, text.length);
  }
}

/** `merged` is the three-way merge of `stored`, the writer's `base` and its `to`. All four are JSON objects. */
export class Save {
  constructor(
    public key: Bytes,
    public merged: Bytes,
    public stored: Bytes,
    public base: Bytes,
    public to: Bytes,
    public params: Bytes,
  ) {}
}

/** What `finish` returns. */
export class Finished {
  private constructor(
    public isRefused: boolean,
    public bytes: Bytes,
  ) {}

  static store(document: string): Finished {
    return new Finished(false, Bytes.of(document));
  }

  static refuse(reason: string): Finished {
    return new Finished(true, Bytes.of(reason));
  }
}

/** The flags `laws`. */
export const COMMUTATIVE: u8 = 1;
export const ASSOCIATIVE: u8 = 2;
export const IDEMPOTENT: u8 = 4;

/** A call that the server tries the laws on. A field that an object literal omits has its default. */
export class Sample {
  key: Bytes = Bytes.of("sample");
  siblings: Sibling[] = [];
  params: Bytes = Bytes.of("");
}

/** What `describe` says. */
export class Description {
  constructor(
    public name: string,
    public version: string,
    public laws: u8,
    public samples: Sample[],
    /** Pairs of name and value. */
    public extras: string[][] = [],
  ) {}
}

/** The host places arguments with it. */
export function rejoin_realloc(old: usize, oldSize: u32, alignment: u32, newSize: u32): usize {
  if (newSize <= oldSize) return old;
  // Blocks are aligned to 16, which is more than any record asks for.
  const moved = heap.alloc(newSize);
  memory.copy(moved, old, oldSize);
  return moved;
}

export function rejoin_initialize(): void {}

export function placeDescription(description: Description): usize {
  const at = zeroed(36);
  Bytes.of(description.name).put(at);
  Bytes.of(description.version).put(at + 8);
  store<u8>(at, description.laws, 16);
  const samples = description.samples;
  const list = zeroed(24 * samples.length);
  for (let i = 0; i < samples.length; i++) {
    samples[i].key.put(list + 24 * i);
    Siblings.of(samples[i].siblings).put(list + 24 * i + 8);
    samples[i].params.put(list + 24 * i + 16);
  }
  new Bytes(list, samples.length).put(at + 20);
  putMetadata(description.extras, at + 28);
  return at;
}

export function placeParamsError(message: string): usize {
  const at = zeroed(12);
  if (message.length > 0) {
    store<u8>(at, 1);
    Bytes.of(message).put(at + 4);
  }
  return at;
}
