// Pairs the items of two versions of a list, in passes from the surest sign to the weakest.
//
// Invariant: an item has at most one partner, and each pass takes linear time.

const SEVERAL = -1;
/** Unrelated items have these values in common by chance. */
const COMMON = /^(true|false|null|undefined|0|""|\[\]|\{\})$/;
const FLAG = /^(true|false|undefined)$/;

/** The marks of an item, for `Pairs.byMarks`. Takes the name of each field, and its value as text. */
export function marksOf(fields: [name: string, value: string][]): string[] {
  return fields.filter(([, value]) => !COMMON.test(value)).map(([name, value]) => `${name}:${value}`);
}

/** Whether their fields show it: they have the same `id`, or the new item has all the values of the old one but its flags. */
export function isSameItem(old: [name: string, value: string][], fields: [name: string, value: string][]): boolean {
  const values = new Map(fields);
  const id = old.find(([name, value]) => name === "id" && value !== "null");
  return (id ? [id] : old).every(([name, value]) => FLAG.test(value) || values.get(name) === value);
}

export class Pairs {
  /** For each new item, the index of its old one, or -1. */
  readonly partners: Int32Array;
  /** The indexes of the items that have no partner yet, in order. */
  oldLeft: number[] = [];
  newLeft: number[] = [];

  /** Pairs the equal items at both ends, which is all but a few after most edits. */
  constructor(oldCount: number, newCount: number, isEqual: (oldIndex: number, newIndex: number) => boolean) {
    this.partners = new Int32Array(newCount).fill(-1);
    let [start, oldEnd, newEnd] = [0, oldCount, newCount];
    for (; start < oldEnd && start < newEnd && isEqual(start, start); start++) this.partners[start] = start;
    while (start < oldEnd && start < newEnd && isEqual(oldEnd - 1, newEnd - 1)) this.partners[--newEnd] = --oldEnd;
    for (let index = start; index < oldEnd; index++) this.oldLeft.push(index);
    for (let index = start; index < newEnd; index++) this.newLeft.push(index);
  }

  /** Whether the paired items are in another order than they were. */
  isReordered(): boolean {
    let last = -1;
    for (let index = 0; index < this.partners.length; index++) {
      const partner = this.partners[index] as number;
      if (partner >= 0 && partner < last) return true;
      last = Math.max(last, partner);
    }
    return false;
  }

  /** Pairs those left that have the same key, in order. `accepts` may turn down the items of a key. */
  byKey(
    oldKey: (index: number) => unknown,
    newKey: (index: number) => unknown,
    accepts: (oldIndexes: number[], newIndexes: number[]) => boolean = () => true,
  ): void {
    if (this.oldLeft.length === 0 || this.newLeft.length === 0) return;
    const oldGroups = groupBy(this.oldLeft, oldKey);
    const taken = new Set<number>();
    for (const [key, newIndexes] of groupBy(this.newLeft, newKey)) {
      const oldIndexes = oldGroups.get(key);
      if (key === undefined || !oldIndexes || !accepts(oldIndexes, newIndexes)) continue;
      for (const [rank, oldIndex] of oldIndexes.slice(0, newIndexes.length).entries()) {
        this.partners[newIndexes[rank] as number] = oldIndex;
        taken.add(oldIndex);
      }
    }
    this.oldLeft = this.oldLeft.filter((index) => !taken.has(index));
    this.newLeft = this.newLeft.filter((index) => this.partners[index] === -1);
  }

  /**
   * Pairs those left by the marks that one old and one new item have, and no other item. An item whose marks point to
   * several items stays as it is. Both arguments have the marks of every item of their list.
   *
   * That alone is a guess, as a new user may have the role of a removed one, so `accepts` decides about each pair.
   */
  byMarks(oldMarks: string[][], newMarks: string[][], accepts: (oldIndex: number, newIndex: number) => boolean): void {
    const [oldOwners, newOwners] = [soleOwners(oldMarks), soleOwners(newMarks)];
    const [ofOld, ofNew] = [new Map<number, number>(), new Map<number, number>()];
    for (const [mark, oldIndex] of oldOwners) {
      const newIndex = newOwners.get(mark) ?? SEVERAL;
      if (oldIndex === SEVERAL || newIndex === SEVERAL) continue;
      vote(ofOld, oldIndex, newIndex);
      vote(ofNew, newIndex, oldIndex);
    }
    this.byKey(
      (index) => (ofNew.get(ofOld.get(index) ?? SEVERAL) === index ? index : undefined),
      (index) => ofNew.get(index),
      ([oldIndex], [newIndex]) => accepts(oldIndex as number, newIndex as number),
    );
  }
}

function soleOwners(marks: string[][]): Map<string, number> {
  const owners = new Map<string, number>();
  for (const [index, ofItem] of marks.entries()) for (const mark of ofItem) vote(owners, mark, index);
  return owners;
}

function vote<Key>(votes: Map<Key, number>, key: Key, index: number): void {
  votes.set(key, (votes.get(key) ?? index) === index ? index : SEVERAL);
}

function groupBy(indexes: number[], keyOf: (index: number) => unknown): Map<unknown, number[]> {
  const groups = new Map<unknown, number[]>();
  for (const index of indexes) {
    const key = keyOf(index);
    const group = groups.get(key);
    if (group) group.push(index);
    else groups.set(key, [index]);
  }
  return groups;
}
