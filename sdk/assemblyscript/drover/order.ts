// The order of keys in a collection, which is that of their UTF-8 bytes.

const MAX_CHUNK = 128;

export function compare(a: string, b: string): i32 {
  const shared = min(a.length, b.length);
  for (let i = 0; i < shared; i++) {
    if (a.charCodeAt(i) !== b.charCodeAt(i)) return a.codePointAt(i) - b.codePointAt(i);
  }
  return a.length - b.length;
}

export function below(key: string, to: string): bool {
  return to.length === 0 || compare(key, to) < 0;
}

/** The keys from `from` and below `to`. An empty bound is no bound. */
export class Span {
  constructor(
    public from: string,
    public to: string,
  ) {}

  contains(key: string): bool {
    return compare(this.from, key) <= 0 && below(key, this.to);
  }

  intersect(other: Span): Span {
    const from = compare(this.from, other.from) > 0 ? this.from : other.from;
    return new Span(from, this.to !== "" && below(this.to, other.to) ? this.to : other.to);
  }
}

/** Returns the smallest string above all that have the prefix, or "" if there is none. */
export function prefixEnd(prefix: string): string {
  let end = prefix.length;
  while (end > 0) {
    end -= (prefix.charCodeAt(end - 1) & 0xfc00) === 0xdc00 ? 2 : 1;
    const last = prefix.codePointAt(end);
    if (last < 0x10ffff) return prefix.substring(0, end) + String.fromCodePoint(last === 0xd7ff ? 0xe000 : last + 1);
  }
  return "";
}

/** Returns how many of the sorted keys are smaller than `key`. */
export function rank(keys: string[], key: string): i32 {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (compare(keys[middle], key) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

function insert<T>(items: T[], at: i32, item: T): void {
  items.push(item);
  items.copyWithin(at + 1, at);
  items[at] = item;
}

function remove<T>(items: T[], at: i32): void {
  items.copyWithin(at, at + 1).pop();
}

/** An ordered set. It is kept in chunks, so that a change moves few keys. Only the last chunk may be empty. */
export class SortedKeys {
  private chunks: string[][] = [[]];
  /** For each chunk but the last, the highest key that belongs in it. */
  private bounds: string[] = [];

  /** Adds or removes a key. */
  update(key: string, present: bool): void {
    const c = rank(this.bounds, key);
    const chunk = this.chunks[c];
    const i = rank(chunk, key);
    if (present === (i < chunk.length && chunk[i] === key)) return;
    if (present) insert(chunk, i, key);
    else remove(chunk, i);
    if (chunk.length > MAX_CHUNK) {
      insert(this.chunks, c + 1, chunk.splice(MAX_CHUNK / 2));
      insert(this.bounds, c, chunk[chunk.length - 1]);
    } else if (chunk.length === 0 && c < this.bounds.length) {
      remove(this.chunks, c);
      remove(this.bounds, c);
    }
  }

  take(span: Span, reverse: bool, limit: i32): string[] {
    const keys: string[] = [];
    const first = rank(this.bounds, span.from);
    const last = span.to === "" ? this.bounds.length : rank(this.bounds, span.to);
    for (let c = 0; c <= last - first && keys.length < limit; c++) {
      const chunk = this.chunks[reverse ? last - c : first + c];
      let low = rank(chunk, span.from);
      let high = span.to === "" ? chunk.length : rank(chunk, span.to);
      while (low < high && keys.length < limit) keys.push(chunk[reverse ? --high : low++]);
    }
    return keys;
  }
}
