// Lets .ci/lint check this folder with tsc, which lacks AssemblyScript's built-ins. Projects do not get this file.

declare type u8 = number;
declare type i32 = number;
declare type u32 = number;
declare type u64 = number;
declare type usize = number;
declare const u64: { parse(text: string): u64 };
declare function store<T>(at: usize, value: T): void;
declare interface StringConstructor {
  fromCharCodes(units: i32[]): string;
}
