// Reads JSON into a tree, which AssemblyScript's standard library cannot do.
//
// Invariant: what is absent or malformed has the kind `Missing`, so calls can be chained.

import { Bytes } from "./rejoin";

/** The parser recurses. */
const DEPTH_MAX = 128;
const DIGITS = "0123456789";

export enum Kind {
  Missing,
  Null,
  False,
  True,
  Number,
  String,
  Array,
  Object,
}

export class Json {
  /** For a field of an object, its name. */
  name: string = "";
  /** For a field of an object, its name and value as they were written. */
  source: string = "";
  /** The first item of an array, or field of an object. */
  first: Json | null = null;
  /** The item or field after this one. */
  next: Json | null = null;

  constructor(
    public kind: Kind,
    /** A string's contents, or a number as it was written. */
    public text: string = "",
  ) {}

  static parse(bytes: Bytes): Json {
    const text = bytes.toString();
    const isUtf8 = Bytes.compare(Bytes.of(text), bytes) === 0;
    const parser = new Parser(text);
    const value = parser.value(0);
    return isUtf8 && parser.isValid && parser.at === text.length ? value : new Json(Kind.Missing);
  }

  /** If the name occurs twice, the last one counts, as in JavaScript. */
  field(name: string): Json {
    let found = new Json(Kind.Missing);
    if (this.kind !== Kind.Object) return found;
    let field = this.first;
    while (field) {
      if (field.name === name) found = field;
      field = field.next;
    }
    return found;
  }

  /** Empty if the value is not a string. */
  asString(): string {
    return this.kind === Kind.String ? this.text : "";
  }
}

class Parser {
  at: i32 = 0;
  isValid: boolean = true;

  constructor(private text: string) {}

  value(depth: i32): Json {
    this.expect(depth <= DEPTH_MAX);
    if (!this.isValid) return new Json(Kind.Missing);
    this.skipSpace();
    const value = this.contents(depth);
    this.skipSpace();
    return value;
  }

  private contents(depth: i32): Json {
    if (this.take('"')) return new Json(Kind.String, this.quoted());
    if (this.take("{")) return this.children(new Json(Kind.Object), "}", depth);
    if (this.take("[")) return this.children(new Json(Kind.Array), "]", depth);
    if (this.take("true")) return new Json(Kind.True);
    if (this.take("false")) return new Json(Kind.False);
    if (this.take("null")) return new Json(Kind.Null);
    const start = this.at;
    this.take("-");
    if (!this.take("0")) this.digits();
    if (this.take(".")) this.digits();
    if (this.takeAny("eE") >= 0) {
      this.takeAny("+-");
      this.digits();
    }
    return new Json(Kind.Number, this.text.substring(start, this.at));
  }

  private children(parent: Json, closer: string, depth: i32): Json {
    this.skipSpace();
    if (this.take(closer)) return parent;
    let last = this.child(parent, depth);
    parent.first = last;
    while (this.isValid && this.take(",")) {
      const child = this.child(parent, depth);
      last.next = child;
      last = child;
    }
    this.expect(this.take(closer));
    return parent;
  }

  private child(parent: Json, depth: i32): Json {
    if (parent.kind === Kind.Array) return this.value(depth + 1);
    const start = this.at;
    const name = this.value(depth + 1);
    this.expect(name.kind === Kind.String && this.take(":"));
    const field = this.value(depth + 1);
    field.name = name.text;
    field.source = this.text.substring(start, this.at);
    return field;
  }

  private quoted(): string {
    const units: i32[] = [];
    while (this.isValid && !this.take('"')) {
      this.expect(this.text.charCodeAt(this.at) >= 0x20);
      units.push(this.take("\\") ? this.escaped() : this.text.charCodeAt(this.at++));
    }
    return String.fromCharCodes(units);
  }

  private escaped(): i32 {
    const index = this.takeAny('"\\/bfnrt');
    if (index >= 0) return '"\\/\b\f\n\r\t'.charCodeAt(index);
    this.expect(this.take("u"));
    let unit = 0;
    for (let i = 0; i < 4; i++) {
      const digit = this.takeAny("0123456789abcdefABCDEF");
      this.expect(digit >= 0);
      unit = 16 * unit + (digit < 16 ? digit : digit - 6);
    }
    return unit;
  }

  private digits(): void {
    this.expect(this.takeAny(DIGITS) >= 0);
    while (this.takeAny(DIGITS) >= 0) {}
  }

  private skipSpace(): void {
    while (this.takeAny(" \t\r\n") >= 0) {}
  }

  private take(word: string): boolean {
    const isThere = this.text.startsWith(word, this.at);
    if (isThere) this.at += word.length;
    return isThere;
  }

  /** Takes one of these characters and returns its index, or -1. */
  private takeAny(choices: string): i32 {
    for (let i = 0; i < choices.length; i++) {
      if (choices.charCodeAt(i) !== this.text.charCodeAt(this.at)) continue;
      this.at++;
      return i;
    }
    return -1;
  }

  private expect(condition: boolean): void {
    if (!condition) this.isValid = false;
  }
}
