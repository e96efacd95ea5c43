// policy.ts: derives a strategy and its goal from a policy, in AssemblyScript. See docs/strategies/policies.md.
//
// Hand a function to registerPolicy, and export what the host calls from drover.ts. It makes the same decisions as the
// Go package pluginapi/policy, which explains the search.
import {
  Column, Config, ConfigKey, Description, FREE, Goal, GoalLoad, MAX_VIOLATIONS, NONE, Node, Placement, Plan, Snapshot,
  Strategy, Text, UNKNOWN, register,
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
}

// The nodes for some shards.
export class Rule {
  shards: ((shard: u32) => bool) | null = null; // by default all
  nodes: ((node: Node) => bool) | null = null;
}

// A fixed percentage of each load for some nodes together. The other nodes divide the rest.
export class Share {
  percent: u64 = 0;
  nodes: ((node: Node) => bool) | null = null;
}

// Every field is optional. require outranks limit, which outranks prefer, which outranks balance.
export class Policy {
  name: string = "";
  require: Rule[] = []; // binds the owners that the policy chooses, but no standby or failover
  limit: Limit[] = []; // the most important first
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
export function registerPolicy(policy: (settings: Settings) => Policy): void { register(new Derived(policy)); }

const MAX_LOADS = 4, MAX_RULES = 14;

function validate(p: Policy): string | null {
  const loads = max(max(p.balance.length, p.limit.length), p.share.length);
  if (loads > MAX_LOADS || max(p.require.length, p.prefer.length) > MAX_RULES) {
    return "policy: want at most 4 loads, 4 limits, 4 shares and 14 rules of each kind";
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
  private policy: Policy = new Policy();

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

  allocate(s: Snapshot, homes: StaticArray<u32>): string | null {
    const error = this.configure(s.config);
    if (error === null) new Search(new State(this.policy, s)).allocate(homes);
    return error;
  }

  rebalance(s: Snapshot, plan: Plan): string | null {
    const error = this.configure(s.config);
    if (!s.candidates.length) plan.reason = "no candidates";
    else if (s.mixedVersions()) plan.reason = "candidates run different versions";
    else if (error === null) new Search(new State(this.policy, s)).rebalance(plan);
    return error;
  }

  stateGoal(s: Snapshot, goal: Goal): string | null {
    const error = this.configure(s.config);
    if (error === null) stateGoal(new State(this.policy, s), goal);
    return error;
  }
}

// ---- The snapshot in the terms of the policy (state.go)

const BASE_STEPS = 40_000, STEPS_PER_NODE = 40, ENOUGH_SHARDS = 32, MOST_SHARDS = 512, SIZES_PER_STEP = 8;
const RIVAL_SOURCES = 7, RIVAL_SHARDS = 8, RIVAL_TARGETS = 16, MOST_PRICE: u64 = <u64>1 << 50;
const MOST_SIZES = 16, MOST_GIVERS = 16;
const IDLE_PART = 64, IDLE_PART_PER_NODE = 8, ROUNDING = 1e-9, TIE_BREAK = 1e-6, FIT_PASSES = 4;
const NO_SHARE: u32 = 1, OVER_LIMIT: u32 = 1 << 15, UNMEASURED: u32 = 1 << 16, REQUIRED: u32 = 1 << 17;
const CLOSED: u32 = REQUIRED << 14;

@inline function withLimits(breach: u32, limits: u32): u32 {
  return limits ? breach & ~(OVER_LIMIT - 1) | OVER_LIMIT | limits : breach;
}

function intern(list: u32[], value: u32): i32 {
  const i = list.indexOf(value);
  return i < 0 ? list.push(value) - 1 : i;
}

function isMetric(name: string): bool { return name != SHARDS && name != TRAFFIC && name != BYTES; }
function isMisspelt(name: string): bool { return isMetric(name) && name.startsWith("#"); }

// Figures are one load of all shards.
class Figures {
  values: StaticArray<u32> = new StaticArray<u32>(0); // empty if each shard has the mean
  mean: i64 = 0;
  total: i64 = 0;
  measured: bool = false;
  guessed: bool = false;
  most: StaticArray<i64> = new StaticArray<i64>(0);
  share: StaticArray<f64> = new StaticArray<f64>(0);
  idle: f64 = 0;
  pad: f64 = 0;
  zeroPad: f64 = 0;
  zeros: StaticArray<i32> | null = null;
  whole: f64 = 0;
  only: ((shard: u32) => bool) | null = null;
  bit: u32 = 0;
  marginal: bool = false;
  peers: u32 = 0;

  constructor(public used: StaticArray<i64>) {}

  of(shard: u32): i64 {
    const value = this.values.length ? unchecked(this.values[shard]) : NONE;
    return value == NONE ? this.mean : <i64>value;
  }

  needed(shard: u32): i64 {
    const amount = this.of(shard), only = this.only;
    if (amount || !only) return amount;
    return only(shard) ? 0 : -1;
  }

  divisor(n: u32): f64 { return this.most[n] ? <f64>this.most[n] : ROUNDING; }
  fill(n: u32): f64 { return <f64>this.used[n] / this.divisor(n); }
}

// Pools are those of Share in one tier.
class Pools {
  capacity: StaticArray<f64> = new StaticArray<f64>(MAX_LOADS + 1);
  percent: StaticArray<u64> = new StaticArray<u64>(MAX_LOADS + 1);
  sum: f64 = 0;
  total: u64 = 0;
}

class State {
  p: Placement;
  at: StaticArray<u32>;
  fails: StaticArray<u32>;
  lacks: StaticArray<u32>;
  lacked: u32 = 0;
  unknown: StaticArray<bool>;
  loads: Figures[] = [];
  limits: Figures[] = [];
  measured: bool = false;
  common: u32 = NO_SHARE;
  special: StaticArray<u32> | null = null;
  kinds: u32[] = [];
  tiers: u32[] = [];
  tier: StaticArray<i32>;

  constructor(public policy: Policy, public s: Snapshot) {
    this.p = new Placement(s);
    this.at = new StaticArray<u32>(s.owners.count);
    this.fails = new StaticArray<u32>(s.nodes.length);
    this.lacks = new StaticArray<u32>(s.nodes.length);
    this.unknown = new StaticArray<bool>(s.nodes.length);
    this.tier = new StaticArray<i32>(s.nodes.length);
    this.read();
  }

  private read(): void {
    const p = this.policy, s = this.s, at = this.at, owners = s.owners;
    if (!p.tolerance) p.tolerance = 6;
    if (!p.balance.length) p.balance = [{ load: SHARDS }];
    for (let shard: u32 = 0; shard < owners.count; shard++) unchecked(at[shard] = owners.at(shard));
    for (let i = 0; i < s.busy.length; i++) if (s.busy[i].node != NONE) at[s.busy[i].shard] = s.busy[i].node;
    for (let i = 0; i < p.require.length; i++) this.readRule(p.require[i], REQUIRED << i);
    for (let i = 0; i < p.prefer.length; i++) this.readRule(p.prefer[i], OVER_LIMIT >> (i + 1));
    for (let k = 0; k < s.candidates.length; k++) {
      const n = s.candidates[k];
      this.tier[n] = intern(this.tiers, this.fails[n] & this.common);
      if (p.require.length) intern(this.kinds, this.fails[n] & ~(REQUIRED - 1));
    }
    for (let i = 0; i < p.limit.length; i++) this.readLimit(p.limit[i], <u32>1 << (MAX_LOADS - 1 - i));
    for (let i = 0; i < p.balance.length; i++) this.readLoad(p.balance[i]);
    this.combineLoads();
  }

  private readValues(name: string): StaticArray<u32> {
    const s = this.s, inKiB = name == BYTES;
    const own = inKiB ? s.loadBytes : name == TRAFFIC ? s.loadRateSlow : new Column();
    const from = isMetric(name) ? s.metric(name) : own;
    const values = new StaticArray<u32>(from.count);
    if (!inKiB) memory.copy(changetype<usize>(values), from.start, 4 * from.count);
    for (let shard: u32 = 0; inKiB && shard < from.count; shard++) {
      const bytes = from.wide(shard);
      unchecked(values[shard] = bytes == UNKNOWN ? NONE : <u32>(min<u64>(bytes, <u64>1 << 41) >> 10));
    }
    for (let n = 0, count = isMetric(name) && !from.there ? s.nodes.length : 0; n < count; n++) {
      if (s.nodes[n].figure("shards") != UNKNOWN && s.nodes[n].figure("rate") == UNKNOWN) this.unknown[n] = true;
    }
    return values;
  }

  private readColumn(name: string, only: ((shard: u32) => bool) | null): Figures {
    const at = this.at, nodes = <u32>this.fails.length;
    const used = new StaticArray<i64>(nodes + 1), missing = new StaticArray<i64>(nodes + 1), c = new Figures(used);
    let values = this.readValues(name), ignored: i64 = 0;
    c.mean = name == SHARDS ? 1 : 0;
    if (only) {
      if (!values.length) values = new StaticArray<u32>(at.length).fill(<u32>c.mean);
      for (let shard = 0; shard < at.length; shard++) {
        if (only(shard)) continue;
        unchecked(values[shard] = 0);
        ignored++;
      }
    }
    c.values = values;
    c.only = only;
    for (let shard = 0, count = values.length; shard < count; shard++) {
      const n = min(unchecked(at[shard]), nodes), value = unchecked(values[shard]);
      if (value != NONE) unchecked(used[n] += <i64>value);
      else missing[n]++;
    }
    let known = <i64>values.length;
    for (let n: u32 = 0; n <= nodes; n++) {
      c.total += used[n];
      known -= missing[n];
    }
    c.measured = name != SHARDS && c.total > 0;
    c.guessed = known <= ignored && values.length > 0;
    if (known > ignored) c.mean = c.total / (known - ignored);
    else if (c.guessed) c.mean = 1;
    c.total += c.mean * (<i64>at.length - known);
    for (let n: u32 = 0; n < nodes; n++) {
      if (missing[n] > 0) this.unknown[n] = true;
      used[n] += c.mean * (values.length ? missing[n] : <i64>this.p.counts[n]);
    }
    return c;
  }

  private readLoad(l: Load): void {
    const c = this.readColumn(l.load, null);
    c.share = this.readShares(l);
    const quiet: i64 = l.load == TRAFFIC ? 100_000 : l.load == BYTES ? 64 << 10 : 0;
    const padded = max<i64>(max<i64>(c.total, quiet ? quiet * this.nodesInUse() : 0), 1);
    const idle = <f64>padded / <f64>max(IDLE_PART, IDLE_PART_PER_NODE * this.s.candidates.length);
    c.whole = <f64>padded + idle;
    c.pad = (<f64>(padded - c.total) + idle) / <f64>max(this.at.length, 1);
    c.idle = idle / <f64>max(this.at.length, 1);
    if (c.measured) this.measured = true;
    this.loads.push(c);
  }

  private combineLoads(): void {
    const loads = this.loads, candidates = this.s.candidates, all = (<u32>1 << loads.length) - 1;
    const scale = new StaticArray<f64>(MAX_LOADS).fill(1);
    for (let k = 0; k < candidates.length; k++) {
      const n = candidates[k];
      if (this.lacks[n] == all) {
        this.fails[n] |= NO_SHARE;
        this.lacks[n] = 0;
      } else if (all > 1) {
        let largest: f64 = 0;
        this.lacked |= this.lacks[n];
        for (let r = 0; r < loads.length; r++) largest = max(largest, loads[r].share[n]);
        for (let r = 0; r < loads.length; r++) scale[r] = min(scale[r], loads[r].share[n] / largest);
      }
    }
    for (let r = 0; r < loads.length; r++) {
      const c = loads[r];
      if (scale[r] == 1 || !c.values.length) continue;
      const at = this.at, zeros = new StaticArray<i32>(this.fails.length);
      c.zeroPad = this.lacked >> r & 1 ? c.pad * scale[r] : c.pad - c.idle + c.idle * scale[r];
      c.zeros = zeros;
      for (let shard = 0; shard < at.length; shard++) if (c.of(shard) == 0 && at[shard] != NONE) zeros[at[shard]]++;
    }
  }

  loadsOf(shard: u32): u32 {
    let loads: u32 = 0;
    for (let r = 0; r < this.loads.length; r++) if (this.loads[r].of(shard) > 0) loads |= <u32>1 << r;
    return loads;
  }

  brokenRules(shard: u32, n: u32): u32 {
    const lacks = this.lacked != 0 && (this.loadsOf(shard) & this.lacks[n]) != 0;
    return this.rulesOf(shard) & this.fails[n] | (lacks ? NO_SHARE : 0);
  }

  private nodesInUse(): i64 {
    const candidates = this.s.candidates, spilled = new StaticArray<bool>(2 * this.tiers.length);
    let least = CLOSED, count: i64 = 0;
    for (let k = 0; k < candidates.length; k++) {
      const n = candidates[k], lacks = this.lacks[n] >> this.loads.length, failed = this.fails[n] & this.common | lacks;
      least = min(least, failed);
      if (this.limits.length > 0 && failed < REQUIRED && this.p.counts[n] > 0) spilled[2 * this.tier[n] + lacks] = true;
    }
    for (let k = 0; k < candidates.length; k++) {
      const n = candidates[k], lacks = this.lacks[n] >> this.loads.length;
      if ((this.fails[n] & this.common | lacks) == least || spilled[2 * this.tier[n] + lacks]) count++;
    }
    return count;
  }

  private mostParts(): StaticArray<f64> {
    const candidates = this.s.candidates, most = new StaticArray<f64>(this.fails.length).fill(1);
    let inUse: i64 = 0;
    for (let n = 0; n < most.length; n++) inUse += this.p.counts[n];
    for (let i: u32 = 0; i < this.s.shards.count; i++) if (this.at[this.s.shards.at(i)] == NONE) inUse++;
    for (let r = 0; r < this.limits.length; r++) {
      if (this.policy.limit[r].load != SHARDS || this.limits[r].only) continue;
      const c = this.limits[r], held = new StaticArray<i64>(this.tiers.length);
      let unplaced = inUse;
      for (let k = 0; k < candidates.length; k++) {
        held[this.tier[candidates[k]]] += c.used[candidates[k]];
        unplaced -= c.used[candidates[k]];
      }
      for (let k = 0; k < candidates.length; k++) {
        const n = candidates[k], amount = held[this.tier[n]] + unplaced;
        if (amount > 0) most[n] = min(most[n], <f64>c.most[n] / <f64>amount);
      }
    }
    return most;
  }

  private fitPools(tiers: Pools[], pool: StaticArray<i32>, capacity: StaticArray<f64>): void {
    const candidates = this.s.candidates, most = this.mostParts(), pools = MAX_LOADS + 1;
    for (let pass = 0; pass < FIT_PASSES; pass++) {
      const open = new StaticArray<f64>(tiers.length * pools), full = new StaticArray<f64>(tiers.length * pools);
      for (let k = 0; k < candidates.length; k++) {
        const n = candidates[k], p = tiers[this.tier[n]];
        const part = most[n] * <f64>p.total / <f64>max<u64>(p.percent[pool[n]], 1);
        if (capacity[n] > part * p.capacity[pool[n]]) full[this.tier[n] * pools + pool[n]] += part;
        else open[this.tier[n] * pools + pool[n]] += capacity[n];
      }
      for (let k = 0; k < open.length; k++) {
        if (open[k] > 0 && full[k] < 1) tiers[k / pools].capacity[k % pools] = open[k] / (1 - full[k]);
      }
    }
  }

  private readShares(l: Load): StaticArray<f64> {
    const nodes = this.s.nodes, candidates = this.s.candidates, shares = this.policy.share, tiers: Pools[] = [];
    const pool = new StaticArray<i32>(nodes.length), share = new StaticArray<f64>(nodes.length);
    let all: f64 = 0, least: u64 = 1;
    for (let k = 0; least > 0 && k < candidates.length; k++) if (capacityOf(l, nodes[candidates[k]]) > 0) least = 0;
    while (tiers.length < this.tiers.length) tiers.push(new Pools());
    for (let k = 0; k < candidates.length; k++) {
      const n = candidates[k], p = tiers[this.tier[n]];
      for (let i = 0; i < shares.length && !pool[n]; i++) if (shares[i].nodes!(nodes[n])) pool[n] = i + 1;
      share[n] = <f64>max<u64>(capacityOf(l, nodes[n]), least);
      p.capacity[pool[n]] += share[n];
      p.sum += share[n];
      all += share[n];
    }
    for (let k = 0; k < tiers.length; k++) {
      const p = tiers[k];
      for (let i = 0; i < shares.length; i++) {
        if (p.capacity[i + 1] > 0) p.percent[i + 1] = shares[i].percent;
        p.total += p.percent[i + 1];
      }
      if (p.capacity[0] > 0) p.percent[0] = 100 - p.total;
      p.total = max<u64>(p.total + p.percent[0], 1);
    }
    if (shares.length > 0 && this.limits.length > 0) this.fitPools(tiers, pool, share);
    for (let k = 0; k < candidates.length; k++) {
      const n = candidates[k], p = tiers[this.tier[n]], own = p.percent[pool[n]];
      if (!own || share[n] == 0) this.lacks[n] |= <u32>1 << this.loads.length;
      if (share[n] == 0) share[n] = 1 / (100 * all);
      else share[n] = share[n] * <f64>max<u64>(own, 1) / (p.capacity[pool[n]] * <f64>p.total) * (p.sum / all);
    }
    return share;
  }

  private readLimit(l: Limit, bit: u32): void {
    const c = this.readColumn(l.load, l.shards), candidates = this.s.candidates;
    const shift: u64 = l.load == BYTES ? 10 : 0, factor: i64 = l.load == TRAFFIC ? 1000 : 1;
    c.most = new StaticArray<i64>(this.fails.length);
    const noise = c.total * <i64>this.policy.tolerance / 200;
    let excess = c.total;
    for (let k = 0; k < candidates.length; k++) {
      const n = candidates[k];
      c.most[n] = <i64>min<u64>(l.most!(this.s.nodes[n]) >> shift, <u64>1 << 46) * factor;
      if (excess > -noise && (this.fails[n] & this.common) < REQUIRED) excess -= c.most[n];
    }
    c.bit = excess <= 0 ? bit << MAX_LOADS : bit;
    c.marginal = c.measured && -noise < excess && excess < noise;
    if (c.guessed) this.assumeFull(c);
    for (let r = 0; r < this.limits.length; r++) {
      const earlier = this.limits[r], exceeded = earlier.bit < (<u32>1 << MAX_LOADS);
      if (!((earlier.marginal && (c.marginal || excess <= 0)) || (c.marginal && exceeded))) continue;
      earlier.peers |= c.bit;
      c.peers |= earlier.bit;
    }
    this.limits.push(c);
  }

  private assumeFull(c: Figures): void {
    const candidates = this.s.candidates, special = this.special, explained = new StaticArray<i64>(this.fails.length);
    if (special !== null) {
      for (let shard = 0; shard < special.length; shard++) {
        if (unchecked(special[shard]) && this.at[shard] != NONE) explained[this.at[shard]] += c.of(shard);
      }
    }
    for (let i = 0; i < this.s.pinned.length; i++) {
      const shard = this.s.pinned[i].shard, n = this.at[shard];
      if (n != NONE && this.rulesOf(shard) == this.common) explained[n] += c.of(shard);
    }
    let worst: u32 = 0;
    for (let k = 0; k < candidates.length; k++) {
      const failed = this.fails[candidates[k]] & this.common;
      if (failed < REQUIRED && c.used[candidates[k]] > explained[candidates[k]]) worst = max(worst, failed);
    }
    for (let k = 0; k < candidates.length; k++) {
      const n = candidates[k];
      if ((this.fails[n] & this.common) < worst && c.used[n] > 0) c.most[n] = min(c.most[n], c.used[n]);
    }
  }

  private readRule(r: Rule, bit: u32): void {
    const candidates = this.s.candidates, applies = r.shards;
    for (let k = 0; k < candidates.length; k++) {
      if (!r.nodes!(this.s.nodes[candidates[k]])) this.fails[candidates[k]] |= bit;
    }
    if (!applies) {
      this.common |= bit;
      return;
    }
    if (this.special === null) this.special = new StaticArray<u32>(this.at.length);
    const special = this.special!;
    for (let shard = 0; shard < special.length; shard++) if (applies(shard)) unchecked(special[shard] |= bit);
  }

  free(c: Figures, n: u32): i64 {
    if (c.used[n] > c.most[n]) return -1;
    return max<i64>(c.most[n] - (c.measured ? c.most[n] * <i64>this.policy.tolerance / 100 : 0) - c.used[n], 0);
  }

  @inline rulesOf(shard: u32): u32 {
    const special = this.special;
    return special === null ? this.common : this.common | unchecked(special[shard]);
  }

  margin(measured: bool): f64 { return measured ? <f64>this.policy.tolerance / 100 : ROUNDING; }

  // worst returns the most important limit in a breach, and ceiling the fill that a target must stay below in it.
  worst(breach: u32): Figures | null {
    let worst: Figures | null = null, bit: u32 = 0;
    for (let r = 0; (breach & OVER_LIMIT) != 0 && r < this.limits.length; r++) {
      if ((breach & this.limits[r].bit) <= bit) continue;
      worst = this.limits[r];
      bit = this.limits[r].bit;
    }
    return worst;
  }

  ceiling(c: Figures, n: u32): f64 { return c.fill(n) / (1 + this.margin(c.measured)); }

  hasOwnLimit(shard: u32): bool {
    for (let r = 0; r < this.limits.length; r++) if (this.limits[r].only && this.limits[r].of(shard) > 0) return true;
    return false;
  }

  isPlaceable(rules: u32): bool {
    for (let i = 0; i < this.kinds.length; i++) if (!(unchecked(this.kinds[i]) & rules)) return true;
    return false;
  }

  breach(shard: u32, n: u32): u32 {
    const broken = this.brokenRules(shard, n);
    if (broken >= REQUIRED) return REQUIRED;
    let over: u32 = 0;
    for (let r = 0; r < this.limits.length; r++) {
      const c = this.limits[r];
      if (c.used[n] > c.most[n] && c.of(shard) > 0) over |= c.bit;
    }
    return withLimits(broken, over);
  }
}

function explain(breach: u32): string {
  if (breach >= REQUIRED) return "its node breaks a requirement";
  return breach >= OVER_LIMIT ? "its node is over a limit" : breach ? "another node is preferred" : "balance";
}

// ---- The tree and the decisions (tree.go, search.go). Nothing is ever freed, so no step allocates.

// A cost is a breach, a load and the shards of other types, and is passed as those three.
@inline function less(breach: u32, load: f64, others: u64, thanBreach: u32, thanLoad: f64, thanOthers: u64): bool {
  return breach != thanBreach ? breach < thanBreach : load != thanLoad ? load < thanLoad : others < thanOthers;
}

// An entry of the tree lies in one block of memory with the others. Its figures by load and limit follow it.
@unmanaged class Entry {
  others: u64;
  load: f64; // with breach, the priority of node
  breach: u32;
  fails: u32;
  lacks: u32;
  node: u32;

  @inline address(kind: i32, r: i32): usize { return changetype<usize>(this) + 32 + 8 * (MAX_LOADS * kind + r); }
  @inline level(r: i32): f64 { return load<f64>(this.address(0, r)); }
  @inline share(r: i32): f64 { return load<f64>(this.address(1, r)); }
  @inline free(r: i32): i64 { return load<i64>(this.address(2, r)); }
  @inline fill(r: i32): f64 { return load<f64>(this.address(3, r)); }
  @inline divisor(r: i32): f64 { return load<f64>(this.address(4, r)); }
}
const ENTRY_BYTES = 32 + 5 * 8 * MAX_LOADS;

let sorting: Search | null = null; // a comparator cannot capture it

class Search {
  tree: usize = 0;
  half: i32 = 1;
  leaf: StaticArray<i32>;
  first: StaticArray<u32>;
  broken: StaticArray<u32>;
  others: StaticArray<u64>;
  next: StaticArray<u32> = new StaticArray<u32>(0);
  sizes: StaticArray<f64> = new StaticArray<f64>(0); // of the shards of an allocation
  terms: StaticArray<u32> = new StaticArray<u32>(0); // likewise
  allocating: bool = false;
  givers: u32[] = [];
  steps: i32;
  loads: i32;
  limits: i32;
  fair: f64 = 1;
  affordable: u64 = MOST_PRICE;
  skipped: bool = false;
  turn: i32 = 0;

  // The selected shard, and the best node for it so far.
  part: StaticArray<f64> = new StaticArray<f64>(MAX_LOADS);
  amount: StaticArray<i64> = new StaticArray<i64>(MAX_LOADS);
  rules: u32 = 0;
  has: u32 = 0;
  worst: Figures | null = null;
  below: f64 = 0;
  entryLoad: f64 = 0; // set by breachAt
  best: u32 = NONE;
  leastBreach: u32 = 0;
  leastLoad: f64 = 0;
  leastOthers: u64 = 0;

  // The best move of choose. before precedes shard in the list of its node.
  shard: u32 = NONE;
  before: u32 = NONE;
  to: u32 = NONE;
  price: u64 = 0;
  mends: u32 = 0;
  gainBreach: u32 = 0;
  gainLoad: f64 = 0;

  constructor(public t: State) {
    const nodes = t.fails.length;
    this.leaf = new StaticArray<i32>(nodes);
    this.first = new StaticArray<u32>(nodes).fill(NONE);
    this.broken = new StaticArray<u32>(nodes);
    this.others = t.s.otherShards(t.p);
    this.steps = BASE_STEPS + STEPS_PER_NODE * nodes;
    this.loads = t.loads.length;
    this.limits = t.limits.length;
  }

  @inline entry(i: i32): Entry { return changetype<Entry>(this.tree + i * ENTRY_BYTES); }

  build(): void {
    const candidates = this.t.s.candidates, nodes: u32[] = [];
    for (let k = 0; k < candidates.length; k++) nodes.push(candidates[k]);
    sorting = this;
    nodes.sort((a: u32, b: u32): i32 => {
      const fails = sorting!.t.fails, share = sorting!.t.loads[0].share, others = sorting!.others;
      if (fails[a] != fails[b]) return fails[a] < fails[b] ? -1 : 1;
      if (share[a] != share[b]) return share[a] > share[b] ? -1 : 1;
      return others[a] != others[b] ? (others[a] < others[b] ? -1 : 1) : <i32>a - <i32>b;
    });
    while (this.half < nodes.length) this.half *= 2;
    this.tree = changetype<usize>(new ArrayBuffer(2 * this.half * ENTRY_BYTES));
    for (let i = 2 * this.half - 1; i > 0; i--) {
      const k = i - this.half;
      if (k < 0) this.merge(i);
      else if (k >= nodes.length) this.entry(i).fails = CLOSED;
      else {
        this.leaf[nodes[k]] = i;
        this.measure(nodes[k]);
      }
    }
  }

  measure(n: u32): void {
    const t = this.t, e = this.entry(this.leaf[n]);
    let breach = this.broken[n], highest: f64 = 0, worst: u32 = 0;
    for (let r = 0; r < this.loads; r++) {
      const c = t.loads[r], zeros = c.zeros, count = <f64>t.p.counts[n];
      const padding = zeros ? c.pad * (count - <f64>zeros[n]) + c.zeroPad * <f64>zeros[n] : c.pad * count;
      const level = (<f64>c.used[n] + padding) / c.whole / c.share[n];
      store<f64>(e.address(0, r), level);
      store<f64>(e.address(1, r), c.share[n]);
      highest = max(highest, level);
    }
    for (let r = 0; r < this.limits; r++) {
      const c = t.limits[r];
      store<i64>(e.address(2, r), t.free(c, n));
      store<f64>(e.address(3, r), c.fill(n));
      store<f64>(e.address(4, r), c.divisor(n));
      if (c.used[n] <= c.most[n] || c.bit < worst) continue;
      worst = c.bit;
      breach = withLimits(breach, worst);
      highest = c.fill(n);
    }
    const gives = this.first[n] != NONE;
    e.node = n;
    e.fails = t.fails[n];
    e.lacks = unchecked(t.lacks[n]);
    e.others = this.others[n];
    e.breach = gives ? breach : 0;
    e.load = gives ? highest : 0;
    if (this.allocating) this.setAppeal(e);
  }

  setAppeal(e: Entry): void {
    const t = this.t;
    let over: u32 = 0;
    for (let r = 0; r < this.limits; r++) {
      if (!t.limits[r].only && t.limits[r].mean > e.free(r)) over |= t.limits[r].bit;
    }
    e.breach = ~withLimits(t.common & e.fails, over);
    e.load = 0;
    for (let r = 0; r < this.loads; r++) e.load -= e.level(r) + 1 / (e.share(r) * <f64>t.at.length);
  }

  merge(i: i32): void {
    const e = this.entry(i), b = this.entry(2 * i + 1);
    memory.copy(changetype<usize>(e), changetype<usize>(this.entry(2 * i)), ENTRY_BYTES);
    if (b.share(0) == 0) return;
    for (let r = 0; r < this.loads; r++) {
      store<f64>(e.address(0, r), min(e.level(r), b.level(r)));
      store<f64>(e.address(1, r), max(e.share(r), b.share(r)));
    }
    for (let r = 0; r < this.limits; r++) {
      store<i64>(e.address(2, r), max(e.free(r), b.free(r)));
      store<f64>(e.address(3, r), min(e.fill(r), b.fill(r)));
      store<f64>(e.address(4, r), max(e.divisor(r), b.divisor(r)));
    }
    e.fails &= b.fails;
    e.lacks &= b.lacks;
    e.others = min(e.others, b.others);
    if (!less(e.breach, e.load, 0, b.breach, b.load, 0)) return;
    e.node = b.node;
    e.breach = b.breach;
    e.load = b.load;
  }

  update(n: u32): void {
    if (!this.leaf[n]) return;
    this.measure(n);
    for (let i = this.leaf[n] / 2; i > 0; i /= 2) {
      this.merge(i);
      this.steps--;
    }
  }

  add(shard: u32, n: u32, sign: i32): void {
    const t = this.t;
    t.p.counts[n] += sign;
    for (let r = 0; r < this.loads; r++) {
      const c = t.loads[r], value = c.of(shard), zeros = c.zeros;
      c.used[n] += value * sign;
      if (zeros !== null && value == 0) zeros[n] += sign;
    }
    for (let r = 0; r < this.limits; r++) t.limits[r].used[n] += t.limits[r].of(shard) * sign;
    this.update(n);
  }

  select(shard: u32): f64 {
    let size: f64 = 0;
    this.steps--;
    this.rules = this.t.rulesOf(shard) | UNMEASURED | CLOSED;
    if (this.t.lacked) this.has = this.t.loadsOf(shard);
    for (let r = 0; r < this.loads; r++) {
      const c = this.t.loads[r], value = c.of(shard);
      const part = (value == 0 && c.zeros !== null ? c.zeroPad : <f64>value + c.pad) / c.whole;
      this.part[r] = part;
      size += part;
    }
    for (let r = 0; r < this.limits; r++) this.amount[r] = this.t.limits[r].needed(shard);
    return size;
  }

  // breachAt returns the breach of the selected shard at an entry, and leaves the rest of that cost in entryLoad.
  breachAt(e: Entry): u32 {
    let sum: f64 = 0, fill: f64 = 0, over: u32 = 0, worst: u32 = 0;
    this.steps--;
    for (let r = 0; r < this.loads; r++) {
      const part = unchecked(this.part[r]);
      sum += part * (e.level(r) + part / e.share(r));
    }
    for (let r = 0; r < this.limits; r++) {
      const amount = unchecked(this.amount[r]);
      if (amount <= e.free(r)) continue;
      const bit = this.t.limits[r].bit;
      over |= bit;
      if (bit <= worst || amount <= 0) continue;
      worst = bit;
      fill = e.fill(r) + <f64>amount / e.divisor(r);
    }
    this.entryLoad = worst ? fill + sum * TIE_BREAK : sum;
    const breach = withLimits(this.rules & e.fails | (this.has & e.lacks ? NO_SHARE : 0), over), limit = this.worst;
    if (limit === null) return breach;
    return (over & limit.peers) != 0 || (limit.bit == worst && fill >= this.below) ? breach | CLOSED : breach;
  }

  visit(i: i32): void {
    const breach = this.breachAt(this.entry(i));
    this.descend(i, breach, this.entryLoad);
  }

  find(breach: u32, bound: f64): u32 {
    this.best = NONE;
    this.leastBreach = breach;
    this.leastLoad = bound;
    this.leastOthers = 0;
    this.visit(1);
    return this.best;
  }

  descend(i: i32, breach: u32, level: f64): void {
    const e = this.entry(i);
    if (!less(breach, level, e.others, this.leastBreach, this.leastLoad, this.leastOthers)) return;
    if (i >= this.half) {
      this.best = e.node;
      this.leastBreach = breach;
      this.leastLoad = level;
      this.leastOthers = e.others;
      return;
    }
    if (this.steps < 0 && this.best != NONE) {
      this.visit(this.leaf[e.node]);
      return;
    }
    const a = this.entry(2 * i), aBreach = this.breachAt(a), aLoad = this.entryLoad;
    const b = this.entry(2 * i + 1), bBreach = this.breachAt(b), bLoad = this.entryLoad;
    const rightFirst = less(bBreach, bLoad, b.others, aBreach, aLoad, a.others);
    if (rightFirst) this.descend(2 * i + 1, bBreach, bLoad);
    this.descend(2 * i, aBreach, aLoad);
    if (!rightFirst) this.descend(2 * i + 1, bBreach, bLoad);
  }

  allocate(homes: StaticArray<u32>): void {
    const t = this.t, shards = t.s.shards, order: u32[] = [];
    t.policy.tolerance = 0;
    this.allocating = true;
    this.build();
    this.terms = new StaticArray<u32>(homes.length);
    this.sizes = new StaticArray<f64>(homes.length);
    for (let i = 0; i < homes.length; i++) {
      const node = t.p.keptAt(shards.at(i));
      if (node == FREE) {
        order.push(i);
        this.terms[i] = t.rulesOf(shards.at(i)) | (t.hasOwnLimit(shards.at(i)) ? OVER_LIMIT : 0);
        this.sizes[i] = this.select(shards.at(i));
      } else if (node != NONE) {
        homes[i] = node;
        this.add(shards.at(i), node, 1);
      }
    }
    order.sort((a: u32, b: u32): i32 => {
      const sizes = sorting!.sizes, x = sorting!.terms[a], y = sorting!.terms[b];
      if (x != y) return x > y ? -1 : 1;
      return sizes[a] != sizes[b] ? (sizes[a] > sizes[b] ? -1 : 1) : <i32>a - <i32>b;
    });
    for (let k = 0; k < order.length; k++) {
      const shard = shards.at(order[k]), reserved = this.steps - this.steps / (order.length - k);
      this.steps -= reserved;
      this.select(shard);
      homes[order[k]] = this.find(REQUIRED, 0);
      if (this.best != NONE) this.add(shard, this.best, 1);
      this.steps += reserved;
    }
  }

  rebalance(plan: Plan): void {
    const t = this.t, most = min(t.s.config.moveLimit(t.p.homed, UNKNOWN), t.s.maxMoves), budget = t.policy.budget;
    for (let n = 0; n < t.fails.length; n++) if (t.unknown[n]) t.fails[n] |= UNMEASURED;
    this.listMovable();
    this.build();
    const root = this.entry(1), share = BASE_STEPS / 4 / t.fails.length + STEPS_PER_NODE;
    let spare = BASE_STEPS / 2;
    this.fair = this.fairLevel();
    for (let spent: u64 = 0; <u64>plan.moves.length < most && this.steps > 0 && (root.breach > 0 || root.load > 0);) {
      const fullest = root.node, reserved = this.steps - spare - share;
      this.shard = NONE;
      this.gainBreach = 0;
      this.gainLoad = 0;
      this.putLargestFirst(fullest);
      const smallest = this.sizeFloor(fullest);
      this.choose(fullest, reserved, smallest);
      if (this.shard == NONE && smallest > 0 && !this.skipped) this.choose(fullest, reserved, 0);
      if (this.shard == NONE) {
        this.first[fullest] = NONE;
        this.update(fullest);
        spare = this.steps - reserved;
        continue;
      }
      this.compareSources(fullest, RIVAL_SOURCES);
      const shard = this.shard, from = t.at[shard];
      if (!this.mends && this.shouldWait(shard, this.to)) {
        this.first[from] = NONE;
        this.update(from);
        continue;
      }
      if (!(t.fails[from] & CLOSED) && this.givers.length < MOST_GIVERS) this.givers.push(from);
      if (budget > 0) {
        spent += this.price;
        this.affordable = budget - min(spent, budget);
      }
      if (this.before == NONE) this.first[from] = this.next[shard];
      else this.next[this.before] = this.next[shard];
      plan.move(shard, this.to, explain(this.mends));
      t.fails[from] |= CLOSED;
      this.first[this.to] = NONE;
      this.add(shard, from, -1);
      this.add(shard, this.to, 1);
      if (!this.affordable) break;
    }
  }

  shouldWait(shard: u32, to: u32): bool {
    if (!this.t.measured || !this.givers.length) return false;
    this.worst = null;
    const size = this.select(shard), thenBreach = this.breachAt(this.entry(this.leaf[to])), then = this.entryLoad;
    for (let k = 0; then > size * this.fair && k < this.givers.length; k++) {
      const breach = this.breachAt(this.entry(this.leaf[this.givers[k]])) & ~CLOSED;
      if (breach <= thenBreach && this.entryLoad * (1 + this.t.margin(true)) < then) return true;
    }
    return false;
  }

  fairLevel(): f64 {
    const t = this.t, candidates = t.s.candidates;
    if (!t.policy.price || this.limits > 0) return 1;
    let sum: f64 = 0;
    for (let k = 0; k < candidates.length; k++) {
      if (!((t.fails[candidates[k]] ^ this.entry(1).fails) & t.common)) sum += t.loads[0].share[candidates[k]];
    }
    return sum == 0 ? 1 : 1 / sum;
  }

  comparesPrices(): bool {
    return !!this.t.policy.price && this.steps > BASE_STEPS / 2 + STEPS_PER_NODE * this.first.length;
  }

  compareSources(from: u32, left: i32): void {
    if (!left || !this.comparesPrices()) return;
    const root = this.entry(1), breach = root.breach, first = this.first[from];
    this.first[from] = NONE;
    this.update(from);
    const next = root.node;
    if (root.breach == breach && this.first[next] != NONE) {
      this.choose(next, 0, this.sizeFloor(next));
      this.compareSources(next, left - 1);
    }
    this.first[from] = first;
    this.update(from);
  }

  listMovable(): void {
    const t = this.t, at = t.at, count = at.length, first = this.first, next = new StaticArray<u32>(count);
    let shard = <u32>(t.s.seed % <u64>max(count, 1));
    const urgent = this.misplaced(shard);
    for (let i = 0; i < urgent.length; i++) next[urgent[i]] = NONE;
    for (let left = min(count, MOST_SHARDS * first.length); left > 0; left--) {
      shard = (shard ? shard : <u32>count) - 1;
      const n = unchecked(at[shard]);
      if (n == NONE || !t.p.movable(shard)) continue;
      if (unchecked(t.fails[n])) {
        const breach = t.rulesOf(shard) & t.fails[n];
        if (unchecked(next[shard]) == NONE || (breach < REQUIRED && unchecked(t.unknown[n]))) continue;
        this.broken[n] |= breach;
      }
      unchecked(next[shard] = first[n]);
      unchecked(first[n] = shard);
    }
    this.next = next;
    this.listOverlooked(shard, count - MOST_SHARDS * first.length);
    for (let i = 0; i < urgent.length; i++) this.link(urgent[i], at[urgent[i]]);
  }

  link(shard: u32, n: u32): void {
    this.next[shard] = this.first[n];
    this.first[n] = shard;
    this.broken[n] |= this.t.rulesOf(shard) & this.t.fails[n];
  }

  listOverlooked(shard: u32, left: i32): void {
    if (left <= 0) return;
    const t = this.t, at = t.at, candidates = t.s.candidates;
    const wanted = new StaticArray<u32>(t.fails.length), added = new StaticArray<i32>(t.fails.length);
    let all: u32 = 0;
    for (let k = 0; k < candidates.length; k++) {
      wanted[candidates[k]] = this.overlooked(candidates[k]);
      all |= wanted[candidates[k]];
    }
    for (; all != 0 && left > 0; left--) {
      shard = (shard ? shard : <u32>at.length) - 1;
      const n = unchecked(at[shard]), rules: u32 = n == NONE ? 0 : unchecked(wanted[n]);
      if (!rules) continue;
      const fits = (t.rulesOf(shard) & rules) != 0 || (rules >= OVER_LIMIT && t.hasOwnLimit(shard));
      if (!fits || added[n] >= MOST_SHARDS / 2 || this.next[shard] == NONE || !t.p.movable(shard)) continue;
      this.link(shard, n);
      added[n]++;
      if (added[n] == MOST_SHARDS / 4) wanted[n] &= ~NO_SHARE;
    }
  }

  overlooked(n: u32): u32 {
    const t = this.t;
    if (!t.p.counts[n] || (t.unknown[n] && (t.fails[n] & t.common) < REQUIRED)) return 0;
    let rules = t.fails[n] & ~(this.broken[n] | t.common) & (OVER_LIMIT - 1);
    if (this.first[n] == NONE) rules |= NO_SHARE;
    for (let r = 0; r < this.limits; r++) {
      const c = t.limits[r];
      if (!!c.only && c.used[n] > c.most[n]) rules |= OVER_LIMIT;
    }
    return rules;
  }

  misplaced(shard: u32): u32[] {
    const t = this.t, at = t.at, fails = t.fails, special = t.special, shards: u32[] = [];
    if (special === null || !t.policy.require.length) return shards;
    for (let left = at.length; left > 0 && shards.length < MOST_SHARDS; left--) {
      shard = (shard ? shard : <u32>at.length) - 1;
      const rules = unchecked(special[shard]), n = unchecked(at[shard]);
      if (n == NONE || (rules & unchecked(fails[n])) < REQUIRED) continue;
      if (t.isPlaceable(rules | t.common) && t.p.movable(shard)) shards.push(shard);
    }
    return shards;
  }

  putLargestFirst(n: u32): void {
    const next = this.next, first = this.first[n];
    for (let r = 0; r < this.limits; r++) {
      const c = this.t.limits[r];
      if (!c.measured || this.entry(this.leaf[n]).breach != (OVER_LIMIT | c.bit)) continue;
      let before = NONE, most: i64 = 0, seen = 0;
      for (let last = NONE, shard = first; shard != NONE && seen < MOST_SHARDS; last = shard, shard = next[shard]) {
        seen++;
        if (c.of(shard) <= most) continue;
        before = last;
        most = c.of(shard);
      }
      this.steps -= seen / SIZES_PER_STEP;
      if (before == NONE) return;
      const largest = next[before];
      next[before] = next[largest];
      next[largest] = first;
      this.first[n] = largest;
    }
  }

  sizeFloor(n: u32): i64 {
    const t = this.t, c = t.loads[0], here = this.entry(this.leaf[n]), next = this.next;
    if (!this.comparesPrices() || this.loads > 1 || !t.measured || here.breach != 0) return 0;
    const level = here.level(0) <= this.fair ? (here.level(0) + this.entry(1).level(0)) / 2 : this.fair;
    const share = c.share[n] * level * c.whole;
    let held: f64 = 0, below = i64.MAX_VALUE;
    for (let pass = 0; pass < MOST_SIZES; pass++) {
      let largest: i64 = 0, count = 0, seen = 0;
      for (let shard = this.first[n]; shard != NONE && seen < MOST_SHARDS; shard = next[shard], seen++) {
        const size = c.of(shard);
        if (size == largest) count++;
        if (size <= largest || size >= below) continue;
        largest = size;
        count = 1;
      }
      this.steps -= 1 + seen / SIZES_PER_STEP;
      if (2 * <f64>largest <= share * t.margin(true)) break;
      held += <f64>count * (<f64>largest + c.pad);
      below = largest;
      if (held > share) return largest - largest * <i64>t.policy.tolerance / 100;
    }
    return 0;
  }

  choose(from: u32, reserved: i32, smallest: i64): void {
    const t = this.t, here = this.entry(this.leaf[from]), priced = !!t.policy.price, count = <f64>t.p.counts[from];
    const margin = t.margin(t.measured), share = here.share(0);
    const rival = this.shard != NONE, differ = t.measured || priced || t.special !== null || this.limits > 0;
    let enough = rival ? RIVAL_SHARDS : differ ? ENOUGH_SHARDS : 1;
    let shard = this.first[from], before = NONE;
    for (let seen = 0; shard != NONE && this.steps > 0; seen++, before = shard, shard = this.next[shard]) {
      if (seen >= MOST_SHARDS || (this.shard != NONE ? seen >= enough : seen > 0 && this.steps < reserved)) break;
      if (smallest > 0 && t.loads[0].of(shard) < smallest) {
        enough++;
        continue;
      }
      const size = this.select(shard), breach = t.breach(shard, from);
      let now: f64 = 0, tiny = true;
      for (let r = 0; r < this.loads; r++) {
        now += this.part[r] * here.level(r);
        tiny = tiny && this.part[r] * count < margin * here.level(r) * here.share(r);
      }
      if ((rival || this.skipped) && !breach && !this.canSpare(here, size)) continue;
      const worst = t.worst(breach);
      let bound = now / (1 + margin);
      this.worst = worst;
      if (worst) this.below = t.ceiling(worst, from);
      if (breach >= OVER_LIMIT || tiny) bound = 0;
      else if (!priced && !this.gainBreach) {
        let needed = this.gainLoad;
        if (this.loads == 1) needed = needed >= size / share ? now : needed * size;
        bound = min(bound, now - needed);
      }
      const found = this.find(worst ? breach + 1 : breach, bound) != NONE;
      if (found && this.compareTargets(shard, size, share, breach, now, bound)) this.before = before;
    }
  }

  canSpare(here: Entry, size: f64): bool {
    let sum: f64 = 0;
    for (let r = 0; r < this.loads; r++) sum += this.part[r] * (here.level(r) - this.part[r] / (2 * here.share(r)));
    return sum > size * this.fair;
  }

  target(k: i32, shard: u32): u32 {
    const s = this.t.s;
    if (k < 3) return k == 0 ? this.best : k == 1 ? s.standby.at(shard) : s.standby2.at(shard);
    this.turn = (this.turn + 1) % s.candidates.length;
    return s.candidates[this.turn];
  }

  // compareTargets reports whether a move of the shard has become the best.
  compareTargets(shard: u32, size: f64, share: f64, breach: u32, now: f64, bound: f64): bool {
    const worst = this.worst, boundBreach = worst ? breach + 1 : breach;
    const s = this.t.s, priceOf = this.t.policy.price;
    const targets = this.comparesPrices() ? 3 + min(RIVAL_TARGETS, s.candidates.length) : priceOf ? 3 : 1;
    for (let k = 0; k < targets; k++) {
      const to = this.target(k, shard);
      if (to == NONE || !this.leaf[to]) continue;
      const e = this.entry(this.leaf[to]), thenBreach = this.breachAt(e), then = this.entryLoad;
      const helps = less(thenBreach, then, e.others, boundBreach, bound, 0);
      const overfills = then > this.leastLoad && then > size * this.fair * (1 + ROUNDING);
      if (k > 0 && (!helps || thenBreach > this.leastBreach || overfills)) continue;
      const price: u64 = priceOf ? min<u64>(max<u64>(priceOf(s, shard, to), 1), MOST_PRICE) : 1;
      if (price > this.affordable) {
        this.skipped = true;
        continue;
      }
      const alone: f64 = worst ? <f64>worst.of(shard) / worst.divisor(this.t.at[shard]) : 0.0;
      const bySize = (worst !== null && worst.bit < (<u32>1 << MAX_LOADS)) || (alone > 1 && alone > then);
      const mended = bySize ? boundBreach : boundBreach - thenBreach;
      let gain = now - then;
      if (mended) gain = worst ? <f64>worst.of(shard) : size;
      else if (this.loads == 1) gain = min(gain / size, size / share);
      gain /= <f64>price;
      if (!less(this.gainBreach, this.gainLoad, 0, mended, gain, 0)) continue;
      this.shard = shard;
      this.to = to;
      this.price = price;
      this.mends = mended ? breach : 0;
      this.gainBreach = mended;
      this.gainLoad = gain;
    }
    return this.shard == shard;
  }
}

// ---- The goal (goal.go)

const DETAILED = 16_384;

function isNamed(name: string): bool { return name != SHARDS && name != BYTES; }

function stateGoal(t: State, g: Goal): void {
  const p = t.policy;
  let selective = t.special !== null;
  for (let r = 0; r < p.limit.length; r++) {
    if (p.limit[r].shards) selective = true;
    if (isNamed(p.limit[r].load)) g.metrics.push(p.limit[r].load);
  }
  for (let r = 0; r < p.balance.length; r++) {
    const name = p.balance[r].load, share = t.loads[r].share, l = new GoalLoad();
    if (isMetric(name)) l.metric = name;
    else l.measure = name.substring(1);
    for (let n = 0; n < share.length; n++) {
      l.capacities.push(share[n] > 0 ? max<u64>(<u64>(min<f64>(share[n], 1e6) * 1e12), 1) : 0);
    }
    if (!selective || t.at.length <= DETAILED) g.loads.push(l);
    else if (isNamed(name)) g.metrics.push(name);
  }
  g.measure = "none";
  g.tolerance = t.measured ? p.tolerance : 0;
  if (p.require.length) addForbidden(t, g);
  addExceeded(t, g);
  if (!selective && !p.limit.length && !t.lacked && !t.fails.some((rules: u32): bool => rules != 0)) return;
  addGroups(t, g);
  addViolations(t, g);
  if (p.require.length) addUnplaceable(t, g);
}

function addGroups(t: State, g: Goal): void {
  const candidates = t.s.candidates;
  for (let n = 0; n < t.fails.length; n++) g.groups.push(<u64>(t.fails[n] & t.common) | <u64>t.lacks[n] << 32);
  for (let r = 0; r < t.limits.length; r++) {
    if (t.policy.limit[r].shards) continue;
    const c = t.limits[r];
    let largest = c.mean;
    for (let shard = 0; shard < c.values.length; shard++) largest = max(largest, c.of(shard));
    for (let k = 0; k < candidates.length; k++) {
      if (t.free(c, candidates[k]) < largest) g.groups[candidates[k]] = CLOSED | candidates[k];
    }
  }
}

function onCandidate(t: State, shard: u32): bool { return t.at[shard] != NONE && t.loads[0].share[t.at[shard]] > 0; }

function addViolations(t: State, g: Goal): void {
  for (let shard = 0, steps = BASE_STEPS; shard < min(t.at.length, DETAILED); shard++) {
    if (!onCandidate(t, shard)) continue;
    const breach = t.breach(shard, t.at[shard]), waits = t.unknown[t.at[shard]] && breach != REQUIRED;
    if (t.rulesOf(shard) != t.common || t.hasOwnLimit(shard) || breach == REQUIRED) g.fixed.push(shard);
    if (!breach || waits || steps <= 0 || g.violations.length == MAX_VIOLATIONS) continue;
    steps -= t.s.candidates.length;
    if (canMend(t, shard, breach)) g.misplaced(t.p, shard, explain(breach));
  }
}

function canMend(t: State, shard: u32, breach: u32): bool {
  if (breach == REQUIRED) return t.isPlaceable(t.rulesOf(shard));
  const worst = t.worst(breach), below = worst ? t.ceiling(worst, t.at[shard]) : 0.0;
  for (let k = 0; k < t.s.candidates.length; k++) {
    const n = t.s.candidates[k];
    let over: u32 = 0, lower = true;
    for (let r = 0; r < t.limits.length; r++) {
      const c = t.limits[r], amount = c.needed(shard);
      if (amount <= t.free(c, n)) continue;
      over |= c.bit;
      if (c === worst) lower = c.fill(n) + <f64>amount / c.divisor(n) < below;
    }
    if (worst !== null && (over & worst.peers) != 0) continue;
    const then = withLimits(t.brokenRules(shard, n), over);
    if (!t.unknown[n] && lower && (then < breach || (then == breach && worst !== null))) return true;
  }
  return false;
}

function addUnplaceable(t: State, g: Goal): void {
  for (let shard = 0; shard < t.at.length; shard++) {
    if (t.isPlaceable(t.rulesOf(shard))) continue;
    if (!onCandidate(t, shard) || (g.unplaceable.length < DETAILED && t.p.movable(shard))) g.unplaceable.push(shard);
  }
}

function forbids(fails: StaticArray<u32>, rules: u32, n: u32): bool {
  return n != NONE && (rules & fails[n]) >= REQUIRED;
}

function addForbidden(t: State, g: Goal): void {
  const s = t.s, required = t.policy.require, fails = new StaticArray<u32>(t.fails.length);
  for (let n = 0; n < fails.length; n++) {
    fails[n] = t.fails[n];
    if (t.loads[0].share[n] > 0) continue;
    for (let i = 0; i < required.length; i++) if (!required[i].nodes!(s.nodes[n])) fails[n] |= REQUIRED << i;
  }
  let owners = 0, standbys = 0;
  for (let shard = 0; shard < min(t.at.length, DETAILED); shard++) {
    const rules = t.rulesOf(shard);
    if (forbids(fails, rules, s.owners.at(shard))) owners++;
    if (forbids(fails, rules, s.standby.at(shard)) || forbids(fails, rules, s.standby2.at(shard))) standbys++;
  }
  if (!owners && !standbys) return;
  const bound = t.at.length > DETAILED ? "at least " : "";
  g.unmet.push(`shards on nodes that Require forbids: ${bound}${owners} run there, ${standbys} have a standby there. ` +
    "Only the type's own require binds standbys and failovers");
}

function addExceeded(t: State, g: Goal): void {
  for (let r = 0; r < t.limits.length; r++) {
    const c = t.limits[r], candidates = t.s.candidates;
    let over = 0;
    for (let k = 0; k < candidates.length; k++) if (c.used[candidates[k]] > c.most[candidates[k]]) over++;
    const name = t.policy.limit[r].load;
    if (over) g.unmet.push(`nodes over the limit of ${isMetric(name) ? name : name.substring(1)}: ${over}`);
  }
}
