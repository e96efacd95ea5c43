// policy.ts: evaluates the terms of a policy, in AssemblyScript. See docs/strategies/policies.md.
//
// Hand a function to registerPolicy, and export what the host calls from drover.ts. The module must also export
// drover_terms and drover_price of this file, which a project's terms.ts does. "drover strategy link" then adds the
// search, which decides, to the module.
import {
  Config, ConfigKey, Description, Node, Plan, Snapshot, Strategy, Text, UNKNOWN, Writer, begin, failure, register,
} from "./drover";

// The loads that every type has. A text without # names a metric.
export const SHARDS: string = "#shards";
export const TRAFFIC: string = "#traffic"; // messages a second
export const BYTES: string = "#bytes"; // of state

// A load to even out.
export class Load {
  load: string = "";
  capacity: ((node: Node) => u64) | null = null; // in any unit; by default the node's weight
}

// The most of a load that a node may hold.
export class Limit {
  load: string = "";
  shards: ((shard: u32) => bool) | null = null; // those that count; by default all
  most: ((node: Node) => u64) | null = null;
  name: string = ""; // optional; it appears in reasons
  hard: bool = false; // a shard waits without an owner, rather than take a node over the limit
}

// Divides each group of shards over failure domains, such as zones, racks or nodes.
export class Spread {
  group: ((shard: u32) => u32) | null = null; // any number; by default, all shards are one group
  by: ((node: Node) => Text) | null = null; // the domain; by default, the node's name
  shards: ((shard: u32) => bool) | null = null; // those that count; by default all
  name: string = ""; // optional; it appears in reasons
}

// The nodes for some shards.
export class Rule {
  shards: ((shard: u32) => bool) | null = null; // by default all
  nodes: ((node: Node) => bool) | null = null;
  name: string = ""; // optional; it appears in reasons
}

// A fixed percentage of each load for some nodes together. The other nodes divide the rest.
export class Share {
  percent: u64 = 0;
  nodes: ((node: Node) => bool) | null = null;
}

// Every field is optional. require, limit, spread, prefer and balance are in order of rank.
export class Policy {
  name: string = "";
  require: Rule[] = []; // binds every owner; refused for a type with standbys
  limit: Limit[] = []; // the most important first
  spread: Spread[] = []; // the most important first
  prefer: Rule[] = []; // the most important first
  balance: Load[] = []; // by default, the shards
  share: Share[] = [];
  price: ((s: Snapshot, shard: u32, to: u32) => u64) | null = null; // of a move; by default 1
  budget: u64 = 0; // the most that the moves of one rebalance may cost
  tolerance: u64 = 0; // the percentage by which measured loads may differ; by default 6, at most 50
}

// Settings read [type.config] of node.toml. Each key that a policy reads appears in the strategy's description, and a
// value of the wrong kind is refused when the strategy is loaded.
export class Settings {
  constructor(private config: Config, private keys: ConfigKey[]) {}

  text(key: string, def: string, help: string): Text {
    this.note(new ConfigKey(key, "string", help, 0, def));
    return this.config.text(key, def);
  }

  uint(key: string, def: u64, help: string): u64 {
    this.note(new ConfigKey(key, "uint", help, def));
    return this.config.uint(key, def);
  }

  private note(key: ConfigKey): void {
    for (let i = 0; i < this.keys.length; i++) if (this.keys[i].key == key.key) return;
    this.keys.push(key);
  }
}

// registerPolicy makes a policy the strategy of this module. Its function runs at the start of every call.
export function registerPolicy(policy: (settings: Settings) => Policy): void {
  derived = new Derived(policy);
  register(derived!);
}

let derived: Derived | null = null;
let snapshot: Snapshot | null = null; // drover_price needs it after drover_terms has returned
let output: Writer | null = null; // of drover_terms; a function cannot capture it

const NO_SEARCH = "this policy has no search: compile it with terms.ts, and run `drover strategy link FILE`, as " +
  "the Makefile of a new project does";

const MAX_LOADS = 4, MAX_RULES = 14;

function isMisspelt(name: string): bool {
  return name.startsWith("#") && name != SHARDS && name != TRAFFIC && name != BYTES;
}

function validate(p: Policy): string | null {
  const loads = max(max(p.balance.length, p.limit.length), p.share.length);
  if (loads > MAX_LOADS || max(p.require.length, p.prefer.length) > MAX_RULES) {
    return "policy: want at most 4 loads, 4 limits, 4 shares and 14 rules of each kind";
  }
  if (p.spread.length > MAX_LOADS || p.spread.length + p.prefer.length > MAX_RULES) {
    return "policy: want at most 4 spreads, and at most 14 spreads and preferences together";
  }
  const incomplete = p.balance.some((l: Load): bool => l.load == "") || p.share.some((s: Share): bool => !s.nodes) ||
    p.limit.some((l: Limit): bool => l.load == "" || !l.most) ||
    p.require.concat(p.prefer).some((r: Rule): bool => !r.nodes);
  if (incomplete) return "policy: a load needs a name, a limit a name and a maximum, and a rule or share its nodes";
  if (p.balance.some((l: Load): bool => isMisspelt(l.load)) || p.limit.some((l: Limit): bool => isMisspelt(l.load))) {
    return "policy: want the constant for shards, traffic or bytes, or a metric's name without #";
  }
  let percent: u64 = 0;
  for (let i = 0; i < p.share.length; i++) percent += min<u64>(p.share[i].percent, 101);
  if (percent > 100) return "policy: the shares add up to more than 100 percent";
  return p.tolerance > 50 ? "policy: want a tolerance of at most 50 percent" : null;
}

function capacityOf(l: Load, node: Node): u64 {
  const capacity = l.capacity;
  return capacity ? capacity(node) : max<u64>(node.weight, 1);
}

class Derived extends Strategy {
  policy: Policy = new Policy();

  constructor(private source: (settings: Settings) => Policy) { super(); }

  describe(): Description {
    const moves = "most moves of one rebalance; 0 moves nothing; not set: as many as the host takes";
    const part = "most moves of one rebalance as a share of all shards with a home, from 0 to 1; one move is always " +
      "allowed";
    const keys = [
      new ConfigKey("max_moves", "uint", moves, UNKNOWN), new ConfigKey("max_moves_share", "float", part, 0, "1"),
    ];
    const p = this.source(new Settings(new Config(), keys)), small = new Node(), large = new Node();
    small.weight = 100;
    large.weight = 1000;
    let ignores = p.balance.length > 0;
    for (let i = 0; i < p.balance.length; i++) {
      if (capacityOf(p.balance[i], small) != capacityOf(p.balance[i], large)) ignores = false;
    }
    return new Description(p.name.length ? p.name : "policy", "1", "", keys, ignores);
  }

  configure(config: Config): string | null {
    this.policy = this.source(new Settings(config, []));
    config.moveLimit(0, UNKNOWN);
    return config.error !== null ? config.error : validate(this.policy);
  }

  // The host asks the search instead, if there is one.
  allocate(s: Snapshot, homes: StaticArray<u32>): string | null { return NO_SEARCH; }
  rebalance(s: Snapshot, plan: Plan): string | null { return NO_SEARCH; }
}

// ---- The terms, evaluated for a snapshot

export function drover_terms(at: usize, len: u32): u64 {
  const s = new Snapshot(), wrong = s.read(at, len, "rebalance");
  if (wrong !== null) return failure(wrong);
  begin(s);
  const error = derived!.configure(s.config);
  if (error !== null) return failure(error);
  snapshot = s;
  const p = derived!.policy, w = new Writer(4);
  output = w;
  w.number("budget", p.budget);
  w.number("tolerance", p.tolerance);
  w.flag("priced", p.price !== null);
  const rules = p.require.length + p.spread.length + p.prefer.length;
  w.list("terms", rules + p.limit.length + p.balance.length + p.share.length);
  p.require.forEach((r: Rule): void => write("require", r.name, "", 0, r.shards, r.nodes, null));
  p.limit.forEach((l: Limit): void => write("limit", l.name, l.load, 0, l.shards, null, l.most, l.hard));
  p.spread.forEach((d: Spread): void => write("spread", d.name, "", 0, d.shards, null, null, false, d));
  p.prefer.forEach((r: Rule): void => write("prefer", r.name, "", 0, r.shards, r.nodes, null));
  p.balance.forEach((l: Load): void => write("balance", "", l.load, 0, null, null, l.capacity));
  p.share.forEach((s: Share): void => write("share", "", "", s.percent, null, s.nodes, null));
  return w.answer();
}

export function drover_price(shard: u32, to: u32): u64 {
  const price = derived!.policy.price;
  return price ? price(snapshot!, shard, to) : 1;
}

// domainOf returns the 64-bit FNV-1a hash of a node's domain.
function domainOf(spread: Spread, node: Node): u64 {
  const by = spread.by, text = by ? by(node) : node.name;
  let hash: u64 = 0xcbf29ce484222325;
  for (let i: u32 = 0; i < text.len; i++) hash = (hash ^ <u64>load<u8>(text.at + i)) * 0x100000001b3;
  return hash;
}

// write evaluates one term. Without matches, figure or spread, a node's figure is its weight.
function write(
  kind: string, name: string, subject: string, percent: u64, only: ((shard: u32) => bool) | null,
  matches: ((node: Node) => bool) | null, figure: ((node: Node) => u64) | null, hard: bool = false,
  spread: Spread | null = null,
): void {
  const s = snapshot!, w = output!, figures = new Uint64Array(s.nodes.length);
  const allNodes = kind == "require" || kind == "spread" || hard;
  for (let k = 0, count = allNodes ? s.nodes.length : s.candidates.length; k < count; k++) {
    const n = allNodes ? k : <i32>s.candidates[k], node = s.nodes[n];
    figures[n] = matches ? u64(matches(node)) : figure ? figure(node) : max<u64>(node.weight, 1);
    if (spread) figures[n] = domainOf(spread, node);
  }
  let group: ((shard: u32) => u32) | null = null;
  if (spread) group = spread.group;
  w.map(5 + i32(only !== null) + i32(hard) + i32(group !== null));
  if (hard) w.flag("hard", true);
  if (group) {
    const groups = new Uint32Array(s.owners.count);
    for (let shard = 0; shard < groups.length; shard++) groups[shard] = group(shard);
    w.uint32s("groups", groups);
  }
  w.text("kind");
  w.text(kind);
  w.text("name");
  w.text(name);
  w.text("of");
  w.text(subject);
  w.number("percent", percent);
  w.uint64s("nodes", figures);
  if (!only) return;
  const shards = s.owners.count, bits = new ArrayBuffer((shards + 7) >> 3);
  for (let shard: u32 = 0; shard < shards; shard++) {
    if (!only(shard)) continue;
    const at = changetype<usize>(bits) + (shard >> 3);
    store<u8>(at, <u32>load<u8>(at) | 1 << (shard & 7));
  }
  w.text("shards");
  w.bytes(bits);
}
