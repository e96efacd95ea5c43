// drover.ts: strategies in AssemblyScript; contract version 1 (pluginapi/strategy.cddl).
//
// Extend Strategy, hand one to register, and export what the host calls (see role-pinning.ts). What a snapshot says is in range: an owner, candidate or
// target is NONE or an index into the nodes, a shard is below the number of shards. Texts are parts of the input and not checked to be UTF-8.
//
// An input that is not of the contract is answered with an error that names the key. Unknown keys may hold any well-formed CBOR; at most 32 arrays, maps
// or strings of indefinite length may be open at once. Build with the stub runtime: nothing is ever freed, and the next call begins with all of the memory.

import { Date as Dates } from "date";

export const NONE: u32 = u32.MAX_VALUE; // no owner, no target; a load figure of 32 bits that is not known
export const UNKNOWN: u64 = u64.MAX_VALUE; // a load figure of 64 bits that is not known
export const FREE: u32 = NONE - 1; // of Placement.keptAt: the strategy may choose
export const MAX_MEMO: i32 = 65536; // bytes of Plan.memo
export const MAX_VIOLATIONS: i32 = 16; // that the host keeps
export const WHOLE: u64 = 1_000_000_000; // the share 1.0 of Config.share

export abstract class Strategy {
  abstract describe(): Description;
  // Each of these returns null, or why it could not decide.
  abstract configure(config: Config): string | null; // refuses a configuration that is no good, when the strategy is loaded
  abstract allocate(s: Snapshot, homes: StaticArray<u32>): string | null; // sets homes[i] for the i-th of s.shards; they come as NONE: left without
  abstract rebalance(s: Snapshot, plan: Plan): string | null; // calls plan.move for each move
  // Names the optional parts of the input that allocate and rebalance need, such as "nodes.zone". null is all.
  reads(config: Config): string[] | null { return null; }
  // Override it to be offered larger allocations: up to so many shards in one call.
  mostShards(): u32 { return 0; }
  // Runs after allocate, and may set first[i] and second[i] to candidates other than homes[i]. The host chooses those
  // that stay NONE.
  placeStandbys(
    s: Snapshot, homes: StaticArray<u32>, first: StaticArray<u32>, second: StaticArray<u32>,
  ): string | null {
    return null;
  }
  // Fills in what the strategy aims at, given the input of a rebalance. It never affects placement. A module that
  // overrides this must export drover_goal.
  stateGoal(s: Snapshot, goal: Goal): string | null {
    goal.stated = false;
    return null;
  }
}

let strategy: Strategy | null = null;
export function register(s: Strategy): void { strategy = s; }

// A key of the configuration. type is "uint", "bool" (whose default is 0 or 1 in number) or "string" (whose default is text).
// It can also be "int" (number, cast to u64), "float" (text, such as "0.25"), "list" (text, such as "a,b") or "table".
// A "uint" whose number is UNKNOWN has no default.
export class ConfigKey {
  constructor(public key: string, public type: string, public help: string, public number: u64, public text: string = "") {}
}

// Set ignoresCapacity if a node's weight has no effect: operators who set a capacity are then warned.
export class Description {
  constructor(public name: string, public version: string, public summary: string, public config: ConfigKey[], public ignoresCapacity: bool = false) {}
}

// ---- Log

@external("drover", "log") declare function hostLog(level: i32, text: usize, len: i32): void;

export enum Level { Debug = -4, Info = 0, Warn = 4, Error = 8 }

// log writes to the node's log. It never changes a decision.
export function log(level: Level, text: string): void {
  const bytes = String.UTF8.encode(text);
  hostLog(level, changetype<usize>(bytes), bytes.byteLength);
}

// ---- What the standard library asks of its host. The compiler takes it from here with
//
//	--use abort=drover/abort,trace=drover/trace,console=drover/console,seed=drover/seed,Date=drover/Clock
//
// or as much of that as the module needs.

// abort ends the call, and logs what was wrong and where.
export function abort(message: string | null = null, file: string | null = null, line: u32 = 0, column: u32 = 0): void {
  log(Level.Error, (message === null ? "abort" : message) + (file === null ? "" : " at " + file + ":" + line.toString() + ":" + column.toString()));
  unreachable();
}

export function trace(message: string, n: i32 = 0, a0: f64 = 0, a1: f64 = 0, a2: f64 = 0, a3: f64 = 0, a4: f64 = 0): void {
  const numbers = [a0, a1, a2, a3, a4];
  for (let i = 0; i < min(n, 5); i++) message += " " + numbers[i].toString();
  log(Level.Info, message);
}

export namespace console {
  export function debug(message: string = ""): void { write(Level.Debug, message); }
  export function log(message: string = ""): void { write(Level.Info, message); }
  export function info(message: string = ""): void { write(Level.Info, message); }
  export function warn(message: string = ""): void { write(Level.Warn, message); }
  export function error(message: string = ""): void { write(Level.Error, message); }
  export function assert<T>(condition: T, message: string = ""): void { if (!condition) write(Level.Error, "assertion failed: " + message); }
}
function write(level: Level, message: string): void { log(level, message); }

// Math.random begins with the input's seed in each call: it differs from call to call, and is the same on every node. Before the first call this is its seed.
export function seed(): f64 { return 0; }

// Date.now is the input's time, which stands still during a call.
let time: u64 = 0;
export class Clock extends Dates {
  static now(): i64 { return <i64>time; }
  static UTC(year: i32, month: i32 = 0, day: i32 = 1, hour: i32 = 0, minute: i32 = 0, second: i32 = 0, millisecond: i32 = 0): i64 {
    return Dates.UTC(year, month, day, hour, minute, second, millisecond);
  }
  static parse(text: string): Dates { return Dates.parse(text); }
  static fromString(text: string): Dates { return Dates.fromString(text); }
}

// ---- Texts, columns

// A part of the input.
export class Text {
  constructor(public at: usize = 0, public len: u32 = 0) {}

  // is tells whether it is a word of ASCII.
  is(word: string): bool { return spells(this.at, this.len, word); }

  same(other: Text): bool {
    return this.len == other.len && memory.compare(this.at, other.at, this.len) == 0;
  }

  toString(): string { return String.UTF8.decodeUnsafe(this.at, this.len); }
}

function spells(at: usize, len: u32, word: string): bool {
  if (len != <u32>word.length) return false;
  for (let i: u32 = 0; i < len; i++) {
    if (<u16>load<u8>(at + i) != load<u16>(changetype<usize>(word) + 2 * i)) return false;
  }
  return true;
}

function textOf(s: string): Text {
  const bytes = String.UTF8.encode(s);
  return new Text(changetype<usize>(bytes), bytes.byteLength);
}

// Numbers of 2, 4 or 8 bytes as they lie in the input: a typed array of RFC 8746. there is false where the input has none.
export class Column {
  constructor(public start: usize = 0, public count: u32 = 0, public width: u32 = 4, public there: bool = false) {}

  // at returns the i-th number of a column of 2 or 4 bytes; NONE for all bits set, and where there is no such number.
  at(i: u32): u32 {
    if (i >= this.count) return NONE;
    if (this.width == 4) return load<u32>(this.start + (<usize>i << 2));
    const v = load<u16>(this.start + (<usize>i << 1));
    return v == u16.MAX_VALUE ? NONE : v;
  }

  // wide returns the i-th number of a column of 8 bytes; UNKNOWN for all bits set, and where there is no such number.
  wide(i: u32): u64 { return i < this.count ? load<u64>(this.start + (<usize>i << 3)) : UNKNOWN; }

  float(i: u32): f64 { return reinterpret<f64>(this.wide(i)); }
}

// ---- Reader. After an error it stands at the end and every read gives nothing.

const UINT: u8 = 0, NEGATIVE: u8 = 1, BYTES: u8 = 2, TEXT: u8 = 3, ARRAY: u8 = 4;
const MAP: u8 = 5, TAG: u8 = 6, SIMPLE: u8 = 7;
const FALSE: u8 = 0xf4, TRUE: u8 = 0xf5, NULL: u8 = 0xf6, FLOAT: u8 = 0xfb, BREAK: u8 = 0xff;

const MAX_OPEN = 32; // arrays, maps and strings of indefinite length
const openLeft = new StaticArray<u64>(MAX_OPEN), openMajor = new StaticArray<u8>(MAX_OPEN), openOdd = new StaticArray<bool>(MAX_OPEN);

// Elements that are still to come.
class Items {
  constructor(public left: u64, public indefinite: bool) {}
}

export class Reader {
  error: string | null = null;
  major: u8 = 0; // of the last head
  indefinite: bool = false; // the last head had no length, or was a break

  constructor(public at: usize, public end: usize) {}

  fail(error: string): void {
    if (this.error === null) this.error = error;
    this.at = this.end;
  }

  left(): u64 { return this.end - this.at; }

  // take passes over a byte, if that is what comes next.
  take(byte: u8): bool {
    if (this.at >= this.end || load<u8>(this.at) != byte) return false;
    this.at++;
    return true;
  }

  head(): u64 {
    this.major = SIMPLE;
    this.indefinite = false;
    if (this.at >= this.end) { this.fail("the input ends where a value should be"); return 0; }
    const first = load<u8>(this.at++), info = first & 31;
    this.major = first >> 5;
    if (info < 24) return info;
    if (info == 31 && this.major >= BYTES && this.major != TAG) { this.indefinite = true; return 0; }
    if (info > 27) { this.fail("not well-formed CBOR"); return 0; }
    let width: u32 = 1 << (info - 24), n: u64 = 0;
    if (this.left() < width) { this.fail("the input ends inside a value"); return 0; }
    for (; width; width--) n = n << 8 | load<u8>(this.at++);
    if (this.major == SIMPLE && info == 24 && n < 32) this.fail("not well-formed CBOR");
    return n;
  }

  uint(): u64 {
    const n = this.head();
    if (this.major != UINT) this.fail("want an unsigned integer");
    return this.error === null ? n : 0;
  }

  int(): i64 {
    const n = <i64>this.head();
    if (this.major > NEGATIVE || n < 0) this.fail("want an integer");
    return this.major == UINT ? n : ~n;
  }

  // float reads an integer or a float, which in the contract always has 64 bits.
  float(): f64 { return this.left() && load<u8>(this.at) == FLOAT ? reinterpret<f64>(this.head()) : <f64>this.int(); }

  // index reads an unsigned integer; one that is too large for 32 bits is NONE, which no range has.
  index(): u32 {
    const n = this.uint();
    return n > NONE ? NONE : <u32>n;
  }

  // pass passes over a string, and returns its length.
  pass(want: u8): u32 {
    const n = this.head();
    if (this.major != want) this.fail(want == BYTES ? "want a byte string" : "want text");
    else if (this.indefinite) this.fail("want a string of definite length");
    else if (n > this.left()) this.fail("the input ends inside a string");
    if (this.error !== null) return 0;
    this.at += <usize>n;
    return <u32>n;
  }

  text(want: u8 = TEXT): Text {
    const len = this.pass(want);
    return new Text(this.at - len, len);
  }

  open(want: u8): Items {
    const n = this.head();
    if (this.major != want) this.fail(want == MAP ? "want a map" : "want an array");
    else if (n > this.left()) this.fail("the input ends inside an array or map"); // each takes a byte at least
    return new Items(n, this.indefinite);
  }

  // next tells whether another element follows.
  next(items: Items): bool {
    if (this.error !== null) return false;
    if (items.indefinite) return !this.take(BREAK); // at the end of the input the element's own read fails
    if (!items.left) return false;
    items.left--;
    return true;
  }

  typed(tag: u64, other: u64): Column {
    const n = this.head(), width: u32 = n == 69 ? 2 : n == 70 ? 4 : 8;
    if (this.major != TAG || (n != tag && n != other)) this.fail("want a typed array");
    const t = this.text(BYTES);
    if (t.len % width) this.fail("the length of a typed array is no multiple of its element's");
    return this.error === null ? new Column(t.at, t.len / width, width, true) : new Column();
  }

  // skip passes over one value of any kind. It does not recurse: of what has a length the elements are counted, whatever they are in.
  skip(): void {
    let left: u64 = 1, depth = 0;
    while (this.error === null) {
      if (!left) {
        if (!depth) return;
        if (this.take(BREAK)) {
          depth--;
          if (openOdd[depth]) this.fail("a key without a value");
          left = openLeft[depth];
          continue;
        }
        left = 1;
        if (openMajor[depth - 1] == MAP) openOdd[depth - 1] = !openOdd[depth - 1];
      }
      const within = depth ? openMajor[depth - 1] : ARRAY, n = this.head(), major = this.major;
      left--;
      if (this.error !== null) return;
      if (within < ARRAY && (major != within || this.indefinite)) this.fail("not well-formed CBOR"); // a string is made of its like
      else if (major == SIMPLE && this.indefinite) this.fail("a break without an open array or map");
      else if (this.indefinite) {
        if (depth == MAX_OPEN) { this.fail("nested too deep"); return; }
        openLeft[depth] = left;
        openMajor[depth] = major;
        openOdd[depth] = false;
        depth++;
        left = 0;
      } else if (major == BYTES || major == TEXT) {
        if (n > this.left()) this.fail("the input ends inside a string");
        else this.at += <usize>n;
      } else if (major == ARRAY || major == MAP) {
        if (n > this.left()) this.fail("the input ends inside an array or map");
        else left += major == MAP ? 2 * n : n;
      } else if (major == TAG) left++;
      if (left > this.left()) this.fail("the input ends inside an array or map");
    }
  }
}

// Which of some keys have come. A key may come once: which of two values counts would be up to the reader.
class Keys {
  got: u32 = 0;
  private next: i32 = 0; // in order
  // order has the places of the names as hosts write them. Keys that come so take one comparison each.
  constructor(public names: StaticArray<string>, private order: StaticArray<u8> | null = null) {}

  // take reads a key and returns its place, the number of names for one that is not known.
  take(r: Reader): i32 {
    const len = r.pass(TEXT), at = r.at - len, names = this.names, order = this.order, count = names.length;
    for (let left = count; left--;) {
      const i = order === null ? this.next : <i32>unchecked(order[this.next]);
      this.next = (this.next + 1) % count;
      if (!spells(at, len, unchecked(names[i]))) continue;
      if (this.got & 1 << i) r.fail(names[i] + ": the key comes twice");
      this.got |= 1 << i;
      return i;
    }
    return count;
  }

  // need fails for the first of the required keys that is missing.
  need(r: Reader, required: i32): void {
    for (let i = 0; i < required && r.error === null; i++) if (!(this.got & 1 << i)) r.fail(this.names[i] + ": the key is missing");
  }
}

// ---- The snapshot

export enum State { Other, Up, Joining, Leaving, Draining, Unreachable, Away } // Other: a later host may know more

const states: StaticArray<string> = ["", "up", "joining", "leaving", "draining", "unreachable", "away"];
const figures: StaticArray<string> = ["cpu", "mem", "entities", "rate", "depth", "disk", "diskfree", "read", "write",
  "shards", "bytes", "rate_fast", "rate_slow", "work", "other_rate", "other_bytes",
  "other_work", "busy", "handled", "service_time", "delay", "failures"];
const loadKeys = StaticArray.fromArray<string>(figures.slice<string[]>().concat(["metrics"]));
const loadOrder: StaticArray<u8> = [0, 1, 17, 5, 3, 7, 13, 10, 20, 4, 8, 9, 18, 22, 6, 2, 21, 11, 12, 14, 16, 15, 19];
const nodeOrder: StaticArray<u8> = [1, 10, 0, 8, 7, 9, 4, 3, 6, 5, 2];
const nodeKeys: StaticArray<string> = ["name", "addr", "incarnation", "state", "roles", "version", "weight", "zone", "tags", "coord", "load"];
const keys: StaticArray<string> = ["v", "op", "now", "busy", "seed", "type", "nodes", "limits", "owners", "revision", "candidates", "shards", "waiting",
  "pinned", "standby", "load", "config", "standby2", "joining", "memo", "stoppable", "max_shards"];

// What nodes share until they have their own, because each allocation costs fuel and memory.
const noText = new Text(), noColumn = new Column(), noTexts: Text[] = [];

export class Node {
  name: Text = noText;
  addr: Text = noText;
  incarnation: Text = noText;
  state: State = State.Other;
  roles: Text[] = noTexts;
  version: Text = noText;
  weight: u64 = 0; // capacity, 100 = one unit
  zone: Text = noText; // empty where not told
  tagKeys: Text[] = noTexts;
  tagValues: Text[] = noTexts;
  coord: Column = noColumn; // float64: vector, error, adjustment, height
  load: StaticArray<u64> | null = null; // what load returns, in the order of its names; null where nothing is told
  private metrics: Config | null = null; // see metric

  hasRole(role: Text): bool {
    for (let i = 0; i < this.roles.length; i++) if (this.roles[i].same(role)) return true;
    return false;
  }

  // hasRoleNamed is hasRole for a word of ASCII.
  hasRoleNamed(role: string): bool {
    for (let i = 0; i < this.roles.length; i++) if (this.roles[i].is(role)) return true;
    return false;
  }

  // tag returns the value of a tag, null where there is none.
  tag(key: string): Text | null {
    const name = textOf(key);
    for (let i = 0; i < this.tagKeys.length; i++) if (this.tagKeys[i].same(name)) return this.tagValues[i];
    return null;
  }

  // figure returns cpu, mem, entities, rate, depth, disk, diskfree, read, write, shards, bytes, rate_fast, rate_slow or
  // work, all of all types, other_rate, other_bytes or other_work, of the other types, or busy, handled,
  // service_time, delay or failures, of this type; UNKNOWN where not told.
  figure(name: string): u64 {
    const load = this.load;
    if (load !== null) for (let i = 0; i < figures.length; i++) if (figures[i] == name) return load[i];
    return UNKNOWN;
  }

  // metric returns the node's figure for a metric, or UNKNOWN.
  metric(name: string): u64 { return this.metrics === null ? UNKNOWN : this.metrics!.uint(name, UNKNOWN); }

  // read reads it. Errors begin with the key.
  read(r: Reader): void {
    const got = new Keys(nodeKeys, nodeOrder), items = r.open(MAP);
    while (r.next(items)) {
      const key = got.take(r), fine = r.error === null;
      this.field(r, key);
      if (fine && r.error !== null && key < nodeKeys.length) r.error = nodeKeys[key] + ": " + r.error!;
    }
    got.need(r, 7);
  }

  private readMetrics(r: Reader): void {
    const from = r.at;
    for (const list = r.open(MAP); r.next(list); r.uint()) r.pass(TEXT);
    this.metrics = new Config(from, r.at);
  }

  private field(r: Reader, key: i32): void {
    switch (key) {
      case 0: this.name = r.text(); break;
      case 1: this.addr = r.text(); break;
      case 2: this.incarnation = r.text(); break;
      case 3: {
        const state = r.text();
        for (let i = 1; i < states.length && !this.state; i++) if (state.is(states[i])) this.state = i;
        break;
      }
      case 4:
        this.roles = [];
        for (const list = r.open(ARRAY); r.next(list);) this.roles.push(r.text());
        break;
      case 5: this.version = r.text(); break;
      case 6: this.weight = r.uint(); break;
      case 7: this.zone = r.text(); break;
      case 8:
        this.tagKeys = [];
        this.tagValues = [];
        for (const list = r.open(MAP); r.next(list);) { this.tagKeys.push(r.text()); this.tagValues.push(r.text()); }
        break;
      case 9:
        this.coord = r.typed(86, 86);
        if (this.coord.count < 4) r.fail("want a vector, error, adjustment and height");
        break;
      case 10: {
        const load = new StaticArray<u64>(figures.length), got = new Keys(loadKeys, loadOrder);
        memory.fill(changetype<usize>(load), 0xff, 8 * load.length); // UNKNOWN
        for (const list = r.open(MAP); r.next(list);) {
          const i = got.take(r);
          if (i < load.length) load[i] = r.uint();
          else if (i == load.length) this.readMetrics(r);
          else r.skip();
        }
        this.load = load;
        break;
      }
      default: r.skip();
    }
  }
}

export class Pair {
  constructor(public shard: u32, public node: u32) {} // node: NONE where not known
}

// A strategy's own table of node.toml. After a getter error says what is wrong, null if nothing is.
export class Config {
  error: string | null = null;
  constructor(public at: usize = 0, public end: usize = 0, private parent: Config | null = null) {}

  private fail(error: string): void {
    for (let c: Config | null = this; c !== null; c = c.parent) c.error = error;
  }

  // checked returns what r has read, or else sets error and returns the default.
  private checked<T>(r: Reader, value: T, def: T, key: string, want: string): T {
    if (r.error === null) return value;
    this.fail("config." + key + ": want " + want);
    return def;
  }

  private find(key: string): Reader | null {
    const r = new Reader(this.at, this.end);
    if (this.at == this.end) return null;
    const name = textOf(key);
    for (const items = r.open(MAP); r.next(items);) {
      if (r.text().same(name) && r.error === null) return r;
      r.skip();
    }
    if (r.error !== null) this.fail("config: " + r.error!);
    return null;
  }

  uint(key: string, def: u64): u64 {
    const r = this.find(key);
    if (r === null) return def;
    const n = r.uint();
    if (r.error === null) return n;
    this.fail("config." + key + ": want a whole number of at least 0");
    return def;
  }

  bool(key: string, def: bool): bool {
    const r = this.find(key);
    if (r === null) return def;
    if (r.take(TRUE)) return true;
    if (!r.take(FALSE)) this.fail("config." + key + ": want true or false");
    return false;
  }

  text(key: string, def: string): Text {
    const r = this.find(key), other = textOf(def);
    if (r === null) return other;
    const t = r.text();
    if (r.error === null) return t;
    this.fail("config." + key + ": want text");
    return other;
  }

  int(key: string, def: i64): i64 {
    const r = this.find(key);
    return r === null ? def : this.checked<i64>(r, r.int(), def, key, "a whole number");
  }

  // float accepts a whole number too.
  float(key: string, def: f64): f64 {
    const r = this.find(key);
    return r === null ? def : this.checked<f64>(r, r.float(), def, key, "a number");
  }

  // share reads a number from 0 to 1. The result and the default are in parts of WHOLE.
  share(key: string, def: u64): u64 {
    const share = this.float(key, <f64>def / <f64>WHOLE);
    if (share >= 0 && share <= 1) return <u64>(share * <f64>WHOLE + 0.5);
    this.fail("config." + key + ": want a number from 0 to 1");
    return def;
  }

  // moveLimit returns how many moves max_moves, by default def, and max_moves_share allow for so many shards.
  moveLimit(shards: u32, def: u64): u64 {
    return min(this.uint("max_moves", def), max(this.share("max_moves_share", WHOLE) * shards / WHOLE, 1));
  }

  texts(key: string, def: string[] = []): Text[] {
    const r = this.find(key), list: Text[] = [], other = def.map<Text>((s: string): Text => textOf(s));
    if (r === null) return other;
    for (const items = r.open(ARRAY); r.next(items);) list.push(r.text());
    return this.checked<Text[]>(r, list, other, key, "a list of texts");
  }

  // table returns a table within this one, which is empty if the key is missing. Its getters set this error too.
  table(key: string): Config {
    const r = this.find(key), empty = new Config(0, 0, this);
    if (r === null) return empty;
    const at = r.at;
    r.skip();
    if (r.error === null && load<u8>(at) >> 5 != MAP) r.fail("want a map");
    return this.checked<Config>(r, new Config(at, r.at, this), empty, key, "a table");
  }

  // keys returns the keys in the order of their encoding.
  keys(): string[] {
    const r = new Reader(this.at, this.end), list: string[] = [];
    if (this.at == this.end) return list;
    for (const items = r.open(MAP); r.next(items); r.skip()) list.push(r.text().toString());
    if (r.error !== null) this.fail("config: " + r.error!);
    return list;
  }
}

export class Snapshot {
  type: Text = new Text();
  revision: u64 = 0;
  now: u64 = 0; // milliseconds, logical
  seed: u64 = 0;
  nodes: Node[] = []; // sorted by name, bytewise
  candidates: u32[] = []; // nodes that may get shards, ascending
  owners: Column = new Column(); // one a shard
  busy: Pair[] = []; // shards in handoff, and their targets
  pinned: Pair[] = [];
  waiting: Column = new Column(); // shards whose state is on a node that is away
  standby: Column = new Column(); // as owners: who holds the in-sync copy
  standby2: Column = new Column(); // likewise the second in-sync standby
  joining: Pair[] = []; // standbys that are being copied and are not in sync yet
  loadEntities: Column = new Column();
  loadRate: Column = new Column();
  loadBytes: Column = new Column();
  loadRead: Column = new Column(); // bytes of state a second
  loadWrite: Column = new Column();
  loadRateFast: Column = new Column(); // messages per 1000 seconds, averaged over about 5 s
  loadRateSlow: Column = new Column(); // the same over about a minute
  loadWork: Column = new Column(); // microseconds per second in which handlers ran, averaged over about a minute
  loadAge: Column = new Column(); // seconds since a shard got its present owner
  metricNames: Text[] = []; // see metric
  private metricValues: Column[] = [];
  maxMoves: u64 = 0; // most moves that the host will take
  config: Config = new Config();
  memo: ArrayBuffer = new ArrayBuffer(0); // the last Plan.memo; empty at first, and after a swap or an election
  stoppable: bool = false; // a move to no node stops a shard, which may then wait for an owner without loss
  maxShards: u64 = 0; // most shards that the host gives one node; 0: no such limit
  shards: Column = new Column(); // of allocate: those that need a home

  // metric returns each shard's figure for a metric; NONE is unknown, which is not the same as 0. there is false if the
  // shards have no such metric.
  metric(name: string): Column {
    const text = textOf(name);
    for (let i = 0; i < this.metricNames.length; i++) if (this.metricNames[i].same(text)) return this.metricValues[i];
    return new Column();
  }

  isCandidate(node: u32): bool {
    const c = this.candidates;
    let from = 0, upto = c.length;
    while (from < upto) {
      const mid = (from + upto) >> 1;
      if (c[mid] < node) from = mid + 1;
      else upto = mid;
    }
    return from < c.length && c[from] == node;
  }

  // mixedVersions tells whether candidates run different software versions: a rolling upgrade is under way, and nothing should move.
  mixedVersions(): bool {
    const c = this.candidates;
    for (let i = 1; i < c.length; i++) if (!this.nodes[c[i]].version.same(this.nodes[c[0]].version)) return true;
    return false;
  }

  // read reads an input, and returns what is wrong with it.
  read(at: usize, len: u32, op: string): string | null {
    const r = new Reader(at, at + len), got = new Keys(keys), items = r.open(MAP);
    while (r.next(items)) {
      const key = got.take(r), fine = r.error === null;
      this.field(r, key, op);
      if (fine && r.error !== null && key < keys.length) r.error = keys[key] + ": " + r.error!;
    }
    if (r.at < r.end) r.fail("bytes follow the input");
    got.need(r, op == "allocate" ? 12 : 11);
    if (r.error === null) this.check(r);
    return r.error === null ? null : "input: " + r.error!;
  }

  private field(r: Reader, key: i32, op: string): void {
    switch (key) {
      case 0: if (r.uint() != 1) r.fail("this contract version is not known here, only 1"); break;
      case 1: if (!r.text().is(op)) r.fail("another operation than the one that was called"); break;
      case 2: this.now = r.uint(); break;
      case 3: this.busy = pairs(r, true); break;
      case 4: this.seed = r.uint(); break;
      case 5: this.type = r.text(); break;
      case 6:
        for (const list = r.open(ARRAY); r.next(list);) {
          const node = new Node();
          node.read(r);
          this.nodes.push(node);
        }
        break;
      case 7: {
        const got = new Keys(["moves"]);
        for (const list = r.open(MAP); r.next(list);) if (got.take(r) == 0) this.maxMoves = r.uint(); else r.skip();
        got.need(r, 1);
        break;
      }
      case 8: this.owners = r.typed(69, 70); break;
      case 9: this.revision = r.uint(); break;
      case 10: for (const list = r.open(ARRAY); r.next(list);) this.candidates.push(r.index()); break;
      case 11: this.shards = r.typed(70, 70); break;
      case 12: this.waiting = r.typed(70, 70); break;
      case 13: this.pinned = pairs(r, false); break;
      case 14: this.standby = r.typed(69, 70); break;
      case 15: {
        const got = new Keys(["entities", "rate", "bytes", "read", "write", "rate_fast", "rate_slow", "work", "age",
          "metrics"]);
        for (const list = r.open(MAP); r.next(list);) {
          switch (got.take(r)) {
            case 0: this.loadEntities = r.typed(70, 70); break;
            case 1: this.loadRate = r.typed(70, 70); break;
            case 2: this.loadBytes = r.typed(71, 71); break;
            case 3: this.loadRead = r.typed(70, 70); break;
            case 4: this.loadWrite = r.typed(70, 70); break;
            case 5: this.loadRateFast = r.typed(70, 70); break;
            case 6: this.loadRateSlow = r.typed(70, 70); break;
            case 7: this.loadWork = r.typed(70, 70); break;
            case 8: this.loadAge = r.typed(70, 70); break;
            case 9:
              for (const metrics = r.open(MAP); r.next(metrics);) {
                this.metricNames.push(r.text());
                this.metricValues.push(r.typed(70, 70));
              }
              break;
            default: r.skip();
          }
        }
        break;
      }
      case 16: {
        const from = r.at;
        r.skip();
        this.config = new Config(from, r.at);
        break;
      }
      case 17: this.standby2 = r.typed(69, 70); break;
      case 18: this.joining = pairs(r, false); break;
      case 19: {
        const memo = r.text(BYTES);
        this.memo = new ArrayBuffer(memo.len);
        memory.copy(changetype<usize>(this.memo), memo.at, memo.len);
        break;
      }
      case 20:
        this.stoppable = r.take(TRUE);
        if (!this.stoppable && !r.take(FALSE)) r.fail("want true or false");
        break;
      case 21: this.maxShards = r.uint(); break;
      default: r.skip();
    }
  }

  // check fails unless everything is in range.
  private check(r: Reader): void {
    const nodes = <u32>this.nodes.length, shards = this.owners.count, c = this.candidates;
    for (let i = 0; i < c.length; i++)
      if (c[i] >= nodes || (i > 0 && c[i] <= c[i - 1])) r.fail("candidates: out of range, not ascending, or there twice");
    below(r, "owners", this.owners, nodes, true);
    below(r, "standby", this.standby, nodes, true);
    below(r, "standby2", this.standby2, nodes, true);
    below(r, "waiting", this.waiting, shards, false);
    below(r, "shards", this.shards, shards, false);
    for (let i = 0; i < this.busy.length; i++) this.pairBelow(r, "busy", this.busy[i]);
    for (let i = 0; i < this.pinned.length; i++) this.pairBelow(r, "pinned", this.pinned[i]);
    for (let i = 0; i < this.joining.length; i++) this.pairBelow(r, "joining", this.joining[i]);
    this.oneAShard(r, "standby", this.standby);
    this.oneAShard(r, "standby2", this.standby2);
    this.oneAShard(r, "load.entities", this.loadEntities);
    this.oneAShard(r, "load.rate", this.loadRate);
    this.oneAShard(r, "load.bytes", this.loadBytes);
    this.oneAShard(r, "load.read", this.loadRead);
    this.oneAShard(r, "load.write", this.loadWrite);
    this.oneAShard(r, "load.rate_fast", this.loadRateFast);
    this.oneAShard(r, "load.rate_slow", this.loadRateSlow);
    this.oneAShard(r, "load.work", this.loadWork);
    this.oneAShard(r, "load.age", this.loadAge);
    for (let i = 0; i < this.metricValues.length; i++) this.oneAShard(r, "load.metrics", this.metricValues[i]);
  }

  // otherShards returns each candidate's shards of other types, by node index. All are 0 unless all are known. p must
  // be unchanged.
  otherShards(p: Placement): StaticArray<u64> {
    const others = new StaticArray<u64>(this.nodes.length);
    for (let i = 0; i < this.candidates.length; i++) {
      const c = this.candidates[i], all = this.nodes[c].figure("shards");
      if (all == UNKNOWN) return others.fill(0);
      others[c] = all - min<u64>(p.counts[c], all);
    }
    return others;
  }

  // shares returns the Goal.shares of a strategy that gives each shard to the candidate whose load is then least. load
  // returns the load of a node with so many shards, and must not fall as they rise. Pinned shards stay where they are.
  // The unit is a thousandth of a shard, because nodes that tie for the last shards divide them.
  // A metric weighs the shards, as in Costs.
  shares<T>(load: (node: Node, shards: u32, context: T) => u64, context: T, metric: string = ""): u64[] {
    return new Filling<T>(this, load, context).shares(new Costs(this, new Placement(this), metric));
  }

  private pairBelow(r: Reader, key: string, p: Pair): void {
    if (p.shard >= this.owners.count || (p.node != NONE && p.node >= <u32>this.nodes.length)) r.fail(key + ": out of range");
  }

  private oneAShard(r: Reader, key: string, c: Column): void {
    if (c.there && c.count != this.owners.count) r.fail(key + ": want one a shard");
  }
}

// below fails unless all numbers of a column are below limit; with orNone all bits set may be there too.
function below(r: Reader, key: string, c: Column, limit: u32, orNone: bool): void {
  for (let i: u32 = 0; i < c.count; i++) {
    const v = c.at(i);
    if (v >= limit && !(orNone && v == NONE)) { r.fail(key + ": out of range"); return; }
  }
}

function pairs(r: Reader, orNull: bool): Pair[] {
  const list: Pair[] = [];
  for (const items = r.open(ARRAY); r.next(items);) {
    const pair = r.open(ARRAY);
    if (!r.next(pair)) r.fail("want a shard and a node");
    const shard = r.index();
    if (!r.next(pair)) r.fail("want a shard and a node");
    let node = NONE;
    if (!orNull || !r.take(NULL)) {
      node = r.index();
      if (node == NONE) r.fail("no such node");
    }
    if (r.next(pair)) r.fail("want a shard and a node");
    list.push(new Pair(shard, node));
  }
  return list;
}

// ---- Where the shards are

// A placement counts the shards of each node. A shard in handoff counts at its target, or at its owner where no target is known; one that waits for a node
// that is no candidate counts nowhere.
export class Placement {
  counts: StaticArray<u32>; // by node
  homed: u32 = 0; // shards with a home, or on their way to one
  private fixed: StaticArray<bool>; // empty where no shard is
  private kept: StaticArray<u32>;

  constructor(s: Snapshot) {
    const shards = s.owners.count, counts = new StaticArray<u32>(s.nodes.length);
    const some = s.busy.length > 0 || s.waiting.count > 0 || s.pinned.length > 0;
    const fixed = new StaticArray<bool>(some ? shards : 0);
    const kept = new StaticArray<u32>(s.waiting.count > 0 || s.pinned.length > 0 ? shards : 0);
    for (let i: u32 = 0; i < shards; i++) {
      const owner = s.owners.at(i);
      if (owner != NONE) counts[owner]++;
    }
    for (let i = 0; i < s.busy.length; i++) {
      const b = s.busy[i], owner = s.owners.at(b.shard), first = !fixed[b.shard];
      fixed[b.shard] = true;
      if (!first || b.node == NONE) continue;
      if (owner != NONE) counts[owner]--;
      counts[b.node]++;
    }
    for (let i = 0; i < kept.length; i++) kept[i] = FREE;
    for (let i = 0; i < s.pinned.length; i++) {
      const p = s.pinned[i];
      if (s.isCandidate(p.node)) kept[p.shard] = p.node;
    }
    for (let i: u32 = 0; i < s.waiting.count; i++) {
      const shard = s.waiting.at(i), owner = s.owners.at(shard), first = !fixed[shard];
      kept[shard] = NONE;
      fixed[shard] = true;
      if (first && owner != NONE && !s.isCandidate(owner)) counts[owner]--;
    }
    for (let i = 0; i < s.pinned.length; i++) fixed[s.pinned[i].shard] = true;
    this.counts = counts;
    this.fixed = fixed;
    this.kept = kept;
    for (let i = 0; i < counts.length; i++) this.homed += counts[i];
  }

  // movable tells whether a rebalance may move the shard: it is neither busy nor waiting nor pinned.
  movable(shard: u32): bool { return !this.fixed.length || !this.fixed[shard]; }

  // keptAt tells of a shard that needs a home whether that is not the strategy's to choose: one that waits is left without (NONE), one that is pinned to a
  // candidate goes there. Else it returns FREE.
  keptAt(shard: u32): u32 { return this.kept.length ? this.kept[shard] : FREE; }
}

// Costs count shards by a metric. An average shard then costs about 100 and an idle one 1, whatever the metric's unit.
// If the shards have no such metric, each costs 1.
export class Costs {
  held: StaticArray<u32>; // the cost of each node's shards; a handoff counts at its target
  unknown: StaticArray<bool>; // by node: a shard's figure is missing, so a rebalance should leave the node alone
  average: u32 = 1; // the cost of an average shard
  private values: Column;
  private scale: f64 = 0;

  // It weighs the shards by a metric, or counts them if its name is empty. p must be unchanged.
  constructor(s: Snapshot, p: Placement, metric: string) {
    const held = new StaticArray<u32>(s.nodes.length), unknown = new StaticArray<bool>(s.nodes.length);
    const values = s.metric(metric);
    this.held = held;
    this.unknown = unknown;
    this.values = values;
    if (!values.there) {
      copy(held, p.counts);
      for (let i = 0; metric.length && i < unknown.length; i++) { // a new leader has not heard of any metric yet
        unknown[i] = s.nodes[i].figure("shards") != UNKNOWN && s.nodes[i].figure("rate") == UNKNOWN;
      }
    } else this.weigh(s);
  }

  private weigh(s: Snapshot): void {
    const held = this.held, unknown = this.unknown, values = this.values;
    let sum: u64 = 0, known: u64 = 0;
    for (let shard: u32 = 0; shard < values.count; shard++) {
      const v = values.at(shard);
      if (v == NONE) continue;
      sum += v;
      known++;
    }
    if (sum) this.average = 100;
    this.scale = <f64>known * 100 / <f64>max<u64>(sum, 1);
    for (let shard: u32 = 0; shard < values.count; shard++) {
      const owner = s.owners.at(shard);
      if (owner == NONE) continue;
      held[owner] += this.of(shard);
      if (values.at(shard) == NONE) unknown[owner] = true;
    }
    for (let i = 0; i < s.busy.length; i++) {
      const b = s.busy[i], owner = s.owners.at(b.shard);
      if (b.node == NONE) continue;
      held[b.node] += this.of(b.shard);
      if (owner != NONE) held[owner] -= this.of(b.shard);
    }
  }

  // of returns the cost of a shard. One whose figure is unknown counts as an average one.
  of(shard: u32): u32 {
    if (!this.values.there) return 1;
    const v = this.values.at(shard);
    return v == NONE ? this.average : 1 + <u32>(<f64>v * this.scale);
  }

  // margin returns by how much a move must leave its target below what the node holds now. Without it, the noise of a
  // metric would keep shards moving. It is 0 if shards are only counted.
  margin(node: u32): u32 { return this.values.there ? this.held[node] / 16 : 0; }
}

// ---- The goal

// One of the loads of a goal: a measure or a metric.
export class GoalLoad {
  measure: string = "";
  metric: string = "";
  capacities: u64[] = []; // one for each node, in any unit; by default the weights
}

// What a strategy aims at: see docs/strategies/goals.md. Every field is optional.
export class Goal {
  stated: bool = true; // false: the strategy has no goal
  measure: string = ""; // "shards", "traffic", "bytes" or "none"
  metric: string = ""; // a metric of the shards, instead of a measure
  costs: u64[] = []; // one for each shard, instead of a measure
  shares: u64[] = []; // one for each node, in any unit; a candidate with 0 should be empty
  above: u64 = 0; // how far a node may stay above its share, in percent
  below: u64 = 0;
  hashed: bool = false; // owners follow a hash
  ownStandbys: bool = false; // standbys follow the strategy's own rules
  fixed: u32[] = []; // shards that a rule places
  violations: string[] = []; // the strategy's own rules that the placement breaks
  loads: GoalLoad[] = []; // up to four, instead of measure, metric, costs and shares
  metrics: string[] = []; // further metrics that the strategy reads
  groups: u64[] = []; // one for each node; only nodes with the same number are balanced against each other
  tolerance: u64 = 0; // the percentage that a move must gain
  unplaceable: u32[] = []; // shards that the strategy's rules leave without an owner
  unmet: string[] = []; // broken rules, even if the strategy cannot repair them; only shown
  movesPercent: u64 = 0; // the most moves of a join or a departure, as a percentage of the least possible

  // misplaced adds a violation for a shard, unless the strategy cannot move that shard.
  misplaced(p: Placement, shard: u32, text: string): void {
    if (p.movable(shard) && this.violations.length < MAX_VIOLATIONS) this.violations.push(`shard ${shard}: ${text}`);
  }
}

// A search for the level of load at which the candidates hold all shards. A node gets between least and most.
class Filling<T> {
  private least: StaticArray<u32>;
  private most: StaticArray<u32>;
  private open: u32[] = []; // the candidates whose bounds differ

  constructor(private s: Snapshot, private load: (node: Node, shards: u32, context: T) => u64, private context: T) {
    this.least = new StaticArray<u32>(s.nodes.length);
    this.most = new StaticArray<u32>(s.nodes.length);
  }

  shares(costs: Costs): u64[] {
    const s = this.s, least = this.least, most = this.most, shares = new Array<u64>(s.nodes.length);
    for (let i = 0; i < s.pinned.length; i++) {
      const owner = s.owners.at(s.pinned[i].shard);
      if (owner != NONE) least[owner] += costs.of(s.pinned[i].shard);
    }
    const pinned = this.sum(least), shards = max(this.sum(costs.held), pinned);
    for (let i = 0; i < most.length; i++) most[i] = least[i] + <u32>(shards - pinned);
    this.narrow(<u32>shards);
    const left = shards - this.sum(least), tied = max(this.sum(most) - this.sum(least), 1);
    for (let i = 0; i < s.candidates.length; i++) {
      const c = s.candidates[i];
      shares[c] = <u64>least[c] * 1000 + (left * 1000 * (most[c] - least[c]) + tied - 1) / tied;
    }
    return shares;
  }

  private sum(counts: StaticArray<u32>): u64 {
    let sum: u64 = 0;
    for (let i = 0; i < this.s.candidates.length; i++) sum += counts[this.s.candidates[i]];
    return sum;
  }

  // narrow moves the bounds together until only ties are between them. As in quickselect, the load of one undecided
  // node is the pivot.
  private narrow(shards: u32): void {
    const least = this.least, most = this.most, open = this.open, all = this.s.candidates;
    const fit = new StaticArray<u32>(least.length);
    for (let done = false; !done;) {
      open.length = 0;
      for (let i = 0; i < all.length; i++) if (least[all[i]] < most[all[i]]) open.push(all[i]);
      if (!open.length) return;
      const node = open[open.length / 2];
      const pivot = min<u32>((least[node] + most[node] + 1) / 2, 2 * (least[node] + shards / all.length) + 1);
      const level = this.load(this.s.nodes[node], pivot, this.context);
      copy(fit, least);
      if (level) this.fill(fit, level - 1);
      fit[node] = min(fit[node], pivot - 1);
      const enough = this.sum(fit) >= shards;
      copy(enough ? most : least, fit);
      if (enough) continue;
      this.fill(fit, level);
      fit[node] = max(fit[node], pivot);
      done = this.sum(fit) >= shards;
      copy(done ? most : least, fit);
    }
  }

  // fill sets how many shards each open node can hold without exceeding a level.
  private fill(fit: StaticArray<u32>, level: u64): void {
    for (let i = 0; i < this.open.length; i++) {
      const c = this.open[i], node = this.s.nodes[c];
      let low = this.least[c], high = this.most[c];
      while (low < high) {
        const middle = (low + high + 1) / 2;
        if (this.load(node, middle, this.context) <= level) low = middle;
        else high = middle - 1;
      }
      fit[c] = low;
    }
  }
}

function copy(to: StaticArray<u32>, from: StaticArray<u32>): void {
  memory.copy(changetype<usize>(to), changetype<usize>(from), 4 * from.length);
}

// ---- The answer

class Move {
  constructor(public shard: u32, public target: u32, public reason: string | null) {}
}

class StandbyMove {
  constructor(public shard: u32, public from: u32, public to: u32) {}
}

export class Plan {
  moves: Move[] = [];
  standbys: StandbyMove[] | null = null; // null leaves the balancing of standbys to the host
  reason: string | null = null; // of the whole plan
  memo: ArrayBuffer = new ArrayBuffer(0); // at most MAX_MEMO bytes, which the following calls get as Snapshot.memo
  constructor(private limit: u64) {}

  // move adds a move; a target of NONE asks allocate once the shard is free. It returns false, and adds nothing, where the host would take no more.
  move(shard: u32, target: u32, reason: string | null = null): bool {
    if (<u64>this.moves.length >= this.limit) return false;
    this.moves.push(new Move(shard, target, reason));
    return true;
  }

  // keepStandbys takes over the balancing of standbys for this round: the host only replaces those that are missing.
  keepStandbys(): void { if (this.standbys === null) this.standbys = new Array<StandbyMove>(); }

  // moveStandby moves an in-sync standby to a candidate without a replica of the shard, and implies keepStandbys. It
  // returns false, and adds nothing, where the host would take no more.
  moveStandby(shard: u32, from: u32, to: u32): bool {
    this.keepStandbys();
    const standbys = this.standbys!;
    if (<u64>standbys.length >= this.limit) return false;
    standbys.push(new StandbyMove(shard, from, to));
    return true;
  }
}

// Writer, failure and begin are exported only for policy.ts.
export class Writer {
  private out: usize = heap.alloc(256);
  private len: usize = 0;
  private room: usize = 256;

  constructor(entries: u64) { this.head(MAP, entries); }

  private reserve(more: usize): usize {
    if (this.room - this.len < more) {
      this.room = 2 * this.room + more;
      const out = heap.alloc(this.room);
      memory.copy(out, this.out, this.len);
      this.out = out;
    }
    const at = this.out + this.len;
    this.len += more;
    return at;
  }

  byte(b: u8): void { store<u8>(this.reserve(1), b); }

  head(major: u8, n: u64): void {
    const info: u8 = n < 24 ? <u8>n : n < 0x100 ? 24 : n < 0x10000 ? 25 : n <= NONE ? 26 : 27;
    this.byte(major << 5 | info);
    if (info >= 24) for (let width = 1 << (info - 24); width--;) this.byte(<u8>(n >> (8 * width)));
  }

  text(s: string): void {
    const bytes = String.UTF8.encode(s, false, String.UTF8.ErrorMode.REPLACE), n = bytes.byteLength; // half a character is none: the host takes UTF-8 alone
    this.head(TEXT, n);
    memory.copy(this.reserve(n), changetype<usize>(bytes), n);
  }

  bytes(b: ArrayBuffer): void {
    this.head(BYTES, b.byteLength);
    memory.copy(this.reserve(b.byteLength), changetype<usize>(b), b.byteLength);
  }

  float(f: f64): void {
    this.byte(FLOAT);
    store<u64>(this.reserve(8), bswap(reinterpret<u64>(f)));
  }

  map(entries: u64): void { this.head(MAP, entries); }

  list(key: string, length: u64): void {
    this.text(key);
    this.head(ARRAY, length);
  }

  number(key: string, n: u64): void {
    this.text(key);
    this.head(UINT, n);
  }

  flag(key: string, set: bool): void {
    this.text(key);
    this.byte(set ? TRUE : FALSE);
  }

  uint32s(key: string, numbers: Uint32Array): void {
    this.text(key);
    this.head(TAG, 70);
    this.bytes(numbers.buffer);
  }

  uint64s(key: string, numbers: Uint64Array): void {
    this.text(key);
    this.head(TAG, 71);
    this.bytes(numbers.buffer);
  }

  numbers<T>(key: string, numbers: T[]): void {
    this.text(key);
    this.head(ARRAY, numbers.length);
    for (let i = 0; i < numbers.length; i++) this.head(UINT, <u64>numbers[i]);
  }

  texts(texts: string[]): void {
    this.head(ARRAY, texts.length);
    for (let i = 0; i < texts.length; i++) this.text(texts[i]);
  }

  measure(measure: string, metric: string): void {
    this.text("metric");
    this.text(metric);
    if (!measure.length) return;
    this.text("measure");
    this.text(measure);
  }

  node(n: u32): void {
    if (n == NONE) this.byte(NULL);
    else this.head(UINT, n);
  }

  answer(): u64 { return <u64>this.out << 32 | this.len; }
}

export function failure(error: string): u64 {
  const w = new Writer(1);
  w.text("error");
  w.text(error);
  return w.answer();
}

export function drover_abi_v1(): void {}

export function drover_buffer(len: u32): usize { return heap.alloc(len); }

export function begin(s: Snapshot): void {
  time = s.now;
  NativeMath.seedRandom(s.seed);
}

export function drover_allocate(at: usize, len: u32): u64 {
  const s = new Snapshot(), wrong = s.read(at, len, "allocate");
  if (wrong !== null) return failure(wrong);
  begin(s);
  const n = <i32>s.shards.count, homes = new StaticArray<u32>(n);
  const first = new StaticArray<u32>(n), second = new StaticArray<u32>(n);
  for (let i = 0; i < n; i++) homes[i] = first[i] = second[i] = NONE;
  let error = strategy!.allocate(s, homes), placed = false;
  if (error === null) error = strategy!.placeStandbys(s, homes, first, second);
  if (error !== null) return failure(error);
  for (let i = 0; i < n && !placed; i++) placed = first[i] != NONE || second[i] != NONE;
  const w = new Writer(placed ? 2 : 1);
  w.text("homes");
  w.head(ARRAY, homes.length);
  for (let i = 0; i < homes.length; i++) w.node(homes[i]);
  if (placed) {
    w.text("standbys");
    w.head(ARRAY, n);
    for (let i = 0; i < n; i++) {
      w.head(ARRAY, u64(first[i] != NONE) + u64(second[i] != NONE));
      if (first[i] != NONE) w.head(UINT, first[i]);
      if (second[i] != NONE) w.head(UINT, second[i]);
    }
  }
  return w.answer();
}

export function drover_rebalance(at: usize, len: u32): u64 {
  const s = new Snapshot(), wrong = s.read(at, len, "rebalance");
  if (wrong !== null) return failure(wrong);
  begin(s);
  const plan = new Plan(s.maxMoves), error = strategy!.rebalance(s, plan);
  if (error !== null) return failure(error);
  const reason = plan.reason, standbys = plan.standbys;
  const remembers = plan.memo.byteLength > 0;
  const w = new Writer(1 + u64(reason !== null) + u64(standbys !== null) + u64(remembers));
  if (remembers) {
    w.text("memo");
    w.bytes(plan.memo);
  }
  w.text("moves");
  w.head(ARRAY, plan.moves.length);
  for (let i = 0; i < plan.moves.length; i++) {
    const m = plan.moves[i], why = m.reason;
    w.head(ARRAY, why === null ? 2 : 3);
    w.head(UINT, m.shard);
    w.node(m.target);
    if (why !== null) w.text(why);
  }
  if (reason !== null) {
    w.text("reason");
    w.text(reason);
  }
  if (standbys !== null) {
    w.text("standbys");
    w.head(ARRAY, standbys.length);
    for (let i = 0; i < standbys.length; i++) {
      w.head(ARRAY, 3);
      w.head(UINT, standbys[i].shard);
      w.head(UINT, standbys[i].from);
      w.head(UINT, standbys[i].to);
    }
  }
  return w.answer();
}

export function drover_goal(at: usize, len: u32): u64 {
  const s = new Snapshot(), wrong = s.read(at, len, "rebalance");
  if (wrong !== null) return failure(wrong);
  begin(s);
  const goal = new Goal(), error = strategy!.stateGoal(s, goal);
  if (error !== null) return failure(error);
  if (!goal.stated) return <u64>memory.data<u8>([NULL]) << 32 | 1;
  const w = new Writer(goal.measure.length ? 17 : 16);
  w.measure(goal.measure, goal.metric);
  w.text("loads");
  w.head(ARRAY, goal.loads.length);
  for (let i = 0; i < goal.loads.length; i++) {
    const l = goal.loads[i];
    w.head(MAP, l.measure.length ? 3 : 2);
    w.measure(l.measure, l.metric);
    w.numbers<u64>("capacities", l.capacities);
  }
  w.text("metrics");
  w.texts(goal.metrics);
  w.numbers<u64>("groups", goal.groups);
  w.numbers<u32>("unplaceable", goal.unplaceable);
  w.text("tolerance");
  w.head(UINT, goal.tolerance);
  w.text("moves_percent");
  w.head(UINT, goal.movesPercent);
  w.text("above");
  w.head(UINT, goal.above);
  w.text("below");
  w.head(UINT, goal.below);
  w.text("hashed");
  w.byte(goal.hashed ? TRUE : FALSE);
  w.text("own_standbys");
  w.byte(goal.ownStandbys ? TRUE : FALSE);
  w.numbers<u64>("costs", goal.costs);
  w.numbers<u64>("shares", goal.shares);
  w.numbers<u32>("fixed", goal.fixed);
  w.text("unmet");
  w.texts(goal.unmet);
  w.text("violations");
  w.texts(goal.violations.slice(0, MAX_VIOLATIONS));
  return w.answer();
}

export function drover_configure(at: usize, len: u32): u64 {
  const r = new Reader(at, at + len);
  r.skip();
  if (r.at < r.end) r.fail("bytes follow the configuration");
  const error = r.error === null ? strategy!.configure(new Config(at, at + len)) : "config: " + r.error!;
  if (error !== null) return failure(error);
  const reads = strategy!.reads(new Config(at, at + len)), w = new Writer(reads === null ? 1 : 2);
  w.text("most_shards");
  w.head(UINT, strategy!.mostShards());
  if (reads !== null) {
    w.text("reads");
    w.head(ARRAY, reads.length);
    for (let i = 0; i < reads.length; i++) w.text(reads[i]);
  }
  return w.answer();
}

export function drover_describe(): u64 {
  const d = strategy!.describe(), w = new Writer(d.ignoresCapacity ? 5 : 4);
  w.text("name");
  w.text(d.name);
  w.text("config");
  w.head(MAP, d.config.length);
  for (let i = 0; i < d.config.length; i++) {
    const k = d.config[i];
    w.text(k.key);
    w.head(MAP, 3);
    w.text("help");
    w.text(k.help);
    w.text("type");
    w.text(k.type);
    w.text("default");
    if (k.type == "string") w.text(k.text);
    else if (k.type == "bool") w.byte(k.number ? TRUE : FALSE);
    else if (k.type == "float" && k.text.length) w.float(parseFloat(k.text));
    else if (k.type == "list") w.texts(k.text.length ? k.text.split(",") : []);
    else if (k.type == "table") w.head(MAP, 0);
    else if (k.type == "int" && <i64>k.number < 0) w.head(NEGATIVE, ~k.number);
    else if (k.number == UNKNOWN) w.byte(NULL);
    else w.head(UINT, k.number);
  }
  w.text("summary");
  w.text(d.summary);
  w.text("version");
  w.text(d.version);
  if (d.ignoresCapacity) {
    w.text("ignores_capacity");
    w.byte(TRUE);
  }
  return w.answer();
}
