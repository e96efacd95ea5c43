//! A snapshot in the terms of a policy, as in state.go.

use super::{OfNode, Policy, Shards, BYTES, MAX_LOADS, MAX_RULES, SHARDS, TRAFFIC};
use crate::{Placement, Snapshot};

pub const NONE: u32 = u32::MAX;
pub const BASE_STEPS: i32 = 40_000;
const IDLE_PART: usize = 64;
const IDLE_PART_PER_NODE: usize = 8;
const FIT_PASSES: usize = 4;
pub const ROUNDING: f64 = 1e-9;

pub const NO_SHARE: u32 = 1;
pub const OVER_LIMIT: u32 = NO_SHARE << (MAX_RULES + 1);
pub const UNMEASURED: u32 = OVER_LIMIT << 1;
pub const REQUIRED: u32 = UNMEASURED << 1;
pub const CLOSED: u32 = REQUIRED << MAX_RULES;

#[derive(Default)]
pub struct Column {
    pub values: Vec<u32>, // empty if each shard has the mean
    pub mean: i64,
    total: i64,
    pub measured: bool,
    guessed: bool,
    pub used: Vec<i64>,
    pub most: Vec<i64>,
    pub share: Vec<f64>,
    idle: f64,
    pub pad: f64,
    pub zero_pad: f64,
    pub zeros: Vec<i64>,
    pub whole: f64,
    pub bit: u32,
    marginal: bool,
    peers: u32,
}

impl Column {
    pub fn of(&self, shard: usize) -> i64 {
        self.values.get(shard).filter(|v| **v != NONE).map_or(self.mean, |v| *v as i64)
    }

    pub fn divisor(&self, n: usize) -> f64 {
        if self.most[n] == 0 { ROUNDING } else { self.most[n] as f64 }
    }

    pub fn fill(&self, n: usize) -> f64 {
        self.used[n] as f64 / self.divisor(n)
    }
}

/// The pools of the shares in one tier.
#[derive(Clone, Default)]
struct Pools {
    capacity: [f64; MAX_LOADS + 1],
    percent: [u64; MAX_LOADS + 1],
    sum: f64,
    total: u64,
}

pub struct State<'a> {
    pub policy: &'a Policy,
    pub s: &'a Snapshot<'a>,
    pub p: Placement,
    pub at: Vec<u32>,
    pub loads: Vec<Column>,
    pub limits: Vec<Column>,
    pub measured: bool,
    pub tolerance: u64,
    pub fails: Vec<u32>,
    pub lacks: Vec<u32>,
    pub lacked: u32,
    pub unknown: Vec<bool>,
    pub common: u32,
    pub special: Option<Vec<u32>>,
    kinds: Vec<u32>,
    tiers: Vec<u32>,
    tier: Vec<usize>,
}

impl<'a> State<'a> {
    pub fn new(policy: &'a Policy, s: &'a Snapshot<'a>) -> Self {
        let mut t = State {
            policy,
            s,
            p: Placement::new(s),
            at: (0..s.shard_count()).map(|shard| s.owners.at(shard).unwrap_or(NONE)).collect(),
            loads: Vec::new(),
            limits: Vec::new(),
            measured: false,
            tolerance: if policy.tolerance == 0 { 6 } else { policy.tolerance },
            fails: vec![0; s.nodes.len()],
            lacks: vec![0; s.nodes.len()],
            lacked: 0,
            unknown: vec![false; s.nodes.len()],
            common: NO_SHARE,
            special: None,
            kinds: Vec::new(),
            tiers: Vec::new(),
            tier: vec![0; s.nodes.len()],
        };
        for b in s.busy {
            t.at[b.shard as usize] = b.node.unwrap_or(t.at[b.shard as usize]);
        }
        policy.require.iter().enumerate().for_each(|(i, rule)| t.read_rule(rule, REQUIRED << i));
        policy.prefer.iter().enumerate().for_each(|(i, rule)| t.read_rule(rule, OVER_LIMIT >> (i + 1)));
        for n in t.candidates() {
            t.tier[n] = intern(&mut t.tiers, t.fails[n] & t.common);
            if !policy.require.is_empty() {
                intern(&mut t.kinds, t.fails[n] & !(REQUIRED - 1));
            }
        }
        policy.limit.iter().for_each(|(of, only, most)| t.read_limit(of, only, most));
        policy.balance.iter().for_each(|(of, capacity)| t.read_load(of, capacity));
        t.combine_loads();
        t
    }

    pub fn candidates(&self) -> impl Iterator<Item = usize> + 'a {
        self.s.candidates.iter().map(|c| *c as usize)
    }

    fn read_values(&mut self, of: &str) -> Vec<u32> {
        let s = self.s;
        let column = match of {
            SHARDS => return Vec::new(),
            BYTES => {
                let kib = |shard| s.load_bytes.wide(shard).map_or(NONE, |b| (b.min(1 << 41) >> 10) as u32);
                return (0..s.load_bytes.len()).map(kib).collect();
            }
            TRAFFIC => Some(s.load_rate_slow),
            _ => s.metric(of),
        };
        if let Some(column) = column {
            return (0..column.len()).map(|shard| column.at(shard).unwrap_or(NONE)).collect();
        }
        for (unknown, node) in self.unknown.iter_mut().zip(s.nodes) {
            *unknown |= node.load.shards.is_some() && node.load.rate.is_none();
        }
        Vec::new()
    }

    fn read_column(&mut self, of: &str, only: &Shards) -> Column {
        let mut c = Column { values: self.read_values(of), mean: (of == SHARDS) as i64, ..Column::default() };
        let mut ignored = 0;
        if let Some(only) = only {
            c.values.resize(self.at.len(), c.mean as u32);
            for (value, _) in c.values.iter_mut().zip(0..).filter(|(_, shard)| !only(*shard)) {
                (*value, ignored) = (0, ignored + 1);
            }
        }
        let nodes = self.fails.len();
        let (mut used, mut missing) = (vec![0; nodes + 1], vec![0; nodes + 1]);
        for (&value, &n) in c.values.iter().zip(&self.at) {
            let n = (n as usize).min(nodes);
            if value != NONE { used[n] += value as i64 } else { missing[n] += 1 }
        }
        let known = c.values.len() as i64 - missing.iter().sum::<i64>();
        c.total = used.iter().sum();
        c.measured = of != SHARDS && c.total > 0;
        if known > ignored {
            c.mean = c.total / (known - ignored);
        } else if !c.values.is_empty() {
            (c.mean, c.guessed) = (1, true);
        }
        c.total += c.mean * (self.at.len() as i64 - known);
        for n in 0..nodes {
            self.unknown[n] |= missing[n] > 0;
            used[n] += c.mean * if c.values.is_empty() { self.p.counts[n] as i64 } else { missing[n] };
        }
        Column { used, ..c }
    }

    fn read_load(&mut self, of: &str, capacity_of: &OfNode<u64>) {
        let mut c = self.read_column(of, &None);
        c.share = self.read_shares(capacity_of);
        let quiet = if of == TRAFFIC { 100_000 } else if of == BYTES { 64 << 10 } else { 0 };
        let padded = c.total.max(if quiet > 0 { quiet * self.nodes_in_use() } else { 0 }).max(1);
        let idle = padded as f64 / IDLE_PART.max(IDLE_PART_PER_NODE * self.s.candidates.len()) as f64;
        c.whole = padded as f64 + idle;
        c.pad = ((padded - c.total) as f64 + idle) / self.at.len().max(1) as f64;
        c.idle = idle / self.at.len().max(1) as f64;
        self.measured |= c.measured;
        self.loads.push(c);
    }

    fn combine_loads(&mut self) {
        let (all, mut scale) = ((1 << self.loads.len()) - 1, [1.0; MAX_LOADS]);
        for n in self.candidates() {
            if self.lacks[n] == all {
                (self.fails[n], self.lacks[n]) = (self.fails[n] | NO_SHARE, 0);
            } else if all > 1 {
                self.lacked |= self.lacks[n];
                let largest = self.loads.iter().fold(0.0, |most, c| if c.share[n] > most { c.share[n] } else { most });
                for (scale, c) in scale.iter_mut().zip(&self.loads) {
                    let ratio = c.share[n] / largest;
                    *scale = if ratio < *scale { ratio } else { *scale };
                }
            }
        }
        for (r, c) in self.loads.iter_mut().enumerate() {
            if scale[r] == 1.0 || c.values.is_empty() {
                continue;
            }
            c.zero_pad = if self.lacked >> r & 1 != 0 { c.pad * scale[r] } else { c.pad - c.idle + c.idle * scale[r] };
            c.zeros = vec![0; self.fails.len()];
            for (shard, &n) in self.at.iter().enumerate() {
                if c.of(shard) == 0 && n != NONE {
                    c.zeros[n as usize] += 1;
                }
            }
        }
    }

    pub fn loads_of(&self, shard: usize) -> u32 {
        self.loads.iter().enumerate().fold(0, |loads, (r, c)| loads | ((c.of(shard) > 0) as u32) << r)
    }

    pub fn broken_rules(&self, shard: usize, n: usize) -> u32 {
        let lacks = self.lacks[n] != 0 && self.loads_of(shard) & self.lacks[n] != 0;
        self.rules_of(shard) & self.fails[n] | if lacks { NO_SHARE } else { 0 }
    }

    fn nodes_in_use(&self) -> i64 {
        let (lacks, mut spilled) = (|n: usize| self.lacks[n] >> self.loads.len(), vec![false; 2 * self.tiers.len()]);
        let failed = |n: usize| self.fails[n] & self.common | lacks(n);
        let kind = |n: usize| 2 * self.tier[n] + lacks(n) as usize;
        for n in self.candidates() {
            spilled[kind(n)] |= !self.policy.limit.is_empty() && failed(n) < REQUIRED && self.p.counts[n] > 0;
        }
        let least = self.candidates().map(failed).min();
        self.candidates().filter(|&n| Some(failed(n)) == least || spilled[kind(n)]).count() as i64
    }

    fn most_parts(&self) -> Vec<f64> {
        let mut most = vec![1.0f64; self.fails.len()];
        let asked = (0..self.s.shards.len()).filter_map(|i| self.s.shards.at(i));
        let new = asked.filter(|shard| self.at[*shard as usize] == NONE).count() as i64;
        let in_use = new + self.p.counts.iter().map(|count| *count as i64).sum::<i64>();
        for (c, _) in self.limits.iter().zip(&self.policy.limit).filter(|(_, l)| l.0 == SHARDS && l.1.is_none()) {
            let mut held = vec![0; self.tiers.len()];
            self.candidates().for_each(|n| held[self.tier[n]] += c.used[n]);
            let unplaced = in_use - held.iter().sum::<i64>();
            for n in self.candidates().filter(|n| held[self.tier[*n]] + unplaced > 0) {
                most[n] = most[n].min(c.most[n] as f64 / (held[self.tier[n]] + unplaced) as f64);
            }
        }
        most
    }

    fn fit_pools(&self, tiers: &mut [Pools], pool: &[usize], capacity: &[f64]) {
        let most = self.most_parts();
        for _ in 0..FIT_PASSES {
            let mut sums = vec![(0.0, 0.0); tiers.len() * (MAX_LOADS + 1)];
            for n in self.candidates() {
                let (p, (open, full)) = (&tiers[self.tier[n]], &mut sums[self.tier[n] * (MAX_LOADS + 1) + pool[n]]);
                let part = most[n] * p.total as f64 / p.percent[pool[n]].max(1) as f64;
                if capacity[n] > part * p.capacity[pool[n]] { *full += part } else { *open += capacity[n] }
            }
            for (k, &(open, full)) in sums.iter().enumerate() {
                if open > 0.0 && full < 1.0 {
                    tiers[k / (MAX_LOADS + 1)].capacity[k % (MAX_LOADS + 1)] = open / (1.0 - full);
                }
            }
        }
    }

    fn read_shares(&mut self, capacity_of: &OfNode<u64>) -> Vec<f64> {
        let (nodes, shares) = (self.s.nodes, &self.policy.share);
        let (mut pool, mut share) = (vec![0; nodes.len()], vec![0.0; nodes.len()]);
        let (mut tiers, mut all) = (vec![Pools::default(); self.tiers.len()], 0.0);
        let least = self.candidates().all(|n| capacity_of(&nodes[n]) == 0) as u64;
        for n in self.candidates() {
            let p = &mut tiers[self.tier[n]];
            pool[n] = shares.iter().position(|share| share.1(&nodes[n])).map_or(0, |i| i + 1);
            share[n] = capacity_of(&nodes[n]).max(least) as f64;
            p.capacity[pool[n]] += share[n];
            (p.sum, all) = (p.sum + share[n], all + share[n]);
        }
        for p in &mut tiers {
            (0..shares.len()).filter(|i| p.capacity[i + 1] > 0.0).for_each(|i| p.percent[i + 1] = shares[i].0);
            if p.capacity[0] > 0.0 {
                p.percent[0] = 100 - p.percent.iter().sum::<u64>();
            }
            p.total = p.percent.iter().sum::<u64>().max(1);
        }
        if !shares.is_empty() && !self.limits.is_empty() {
            self.fit_pools(&mut tiers, &pool, &share);
        }
        for n in self.candidates() {
            let p = &tiers[self.tier[n]];
            let own = p.percent[pool[n]];
            if own == 0 || share[n] == 0.0 {
                self.lacks[n] |= 1 << self.loads.len();
            }
            if share[n] == 0.0 {
                share[n] = 1.0 / (100.0 * all);
                continue;
            }
            share[n] = share[n] * own.max(1) as f64 / (p.capacity[pool[n]] * p.total as f64) * (p.sum / all);
        }
        share
    }

    fn read_limit(&mut self, of: &str, only: &Shards, most_of: &OfNode<u64>) {
        let mut c = self.read_column(of, only);
        let (shift, factor) = (if of == BYTES { 10 } else { 0 }, if of == TRAFFIC { 1000 } else { 1 });
        c.most = vec![0; self.fails.len()];
        let (mut excess, noise) = (c.total, c.total * self.tolerance as i64 / 200);
        for n in self.candidates() {
            c.most[n] = (most_of(&self.s.nodes[n]) >> shift).min(1 << 46) as i64 * factor;
            if excess > -noise && self.fails[n] & self.common < REQUIRED {
                excess -= c.most[n];
            }
        }
        c.bit = 1 << (MAX_LOADS - 1 - self.limits.len() + if excess <= 0 { MAX_LOADS } else { 0 });
        c.marginal = c.measured && -noise < excess && excess < noise;
        if c.guessed {
            self.assume_full(&mut c);
        }
        for l in &mut self.limits {
            if l.marginal && (c.marginal || c.bit >= 1 << MAX_LOADS) || c.marginal && l.bit < 1 << MAX_LOADS {
                (l.peers, c.peers) = (l.peers | c.bit, c.peers | l.bit);
            }
        }
        self.limits.push(c);
    }

    fn assume_full(&self, c: &mut Column) {
        let failed = |n: usize| self.fails[n] & self.common;
        let mut spilled = c.used.clone();
        let ruled = self.special.iter().flatten().enumerate().filter(|(_, own)| **own != 0).map(|(shard, _)| shard);
        let pinned = self.s.pinned.iter().map(|pin| pin.shard as usize);
        for shard in ruled.chain(pinned.filter(|shard| self.rules_of(*shard) == self.common)) {
            if self.at[shard] != NONE {
                spilled[self.at[shard] as usize] -= c.of(shard);
            }
        }
        let worst = self.candidates().filter(|n| spilled[*n] > 0).map(failed).filter(|f| *f < REQUIRED).max();
        for n in self.candidates() {
            if Some(failed(n)) < worst && c.used[n] > 0 {
                c.most[n] = c.most[n].min(c.used[n]);
            }
        }
    }

    fn read_rule(&mut self, (shards, nodes): &(Shards, OfNode<bool>), bit: u32) {
        for n in self.candidates() {
            if !nodes(&self.s.nodes[n]) {
                self.fails[n] |= bit;
            }
        }
        match shards {
            None => self.common |= bit,
            Some(applies) => {
                let special = self.special.get_or_insert_with(|| vec![0; self.at.len()]);
                special.iter_mut().zip(0..).filter(|(_, shard)| applies(*shard)).for_each(|(rules, _)| *rules |= bit);
            }
        }
    }

    pub fn free(&self, c: &Column, n: usize) -> i64 {
        let reserve = if c.measured { c.most[n] * self.tolerance as i64 / 100 } else { 0 };
        if c.used[n] > c.most[n] { -1 } else { (c.most[n] - reserve - c.used[n]).max(0) }
    }

    pub fn rules_of(&self, shard: usize) -> u32 {
        self.common | self.special.as_ref().map_or(0, |special| special[shard])
    }

    pub fn needed(&self, r: usize, shard: usize) -> i64 {
        let amount = self.limits[r].of(shard);
        let ignored = amount == 0 && self.policy.limit[r].1.as_ref().map_or(false, |only| !only(shard as u32));
        if ignored { -1 } else { amount }
    }

    pub fn margin(&self, measured: bool) -> f64 {
        if measured { self.tolerance as f64 / 100.0 } else { ROUNDING }
    }

    pub fn ceiling(&self, breach: u32, n: usize) -> (u32, u32, f64) {
        let broken = self.limits.iter().filter(|c| breach & OVER_LIMIT != 0 && breach & c.bit != 0);
        let worst = broken.max_by_key(|c| c.bit);
        worst.map_or((0, 0, 0.0), |c| (c.bit, c.peers, c.fill(n) / (1.0 + self.margin(c.measured))))
    }

    pub fn has_own_limit(&self, shard: usize) -> bool {
        self.limits.iter().zip(&self.policy.limit).any(|(c, l)| l.1.is_some() && c.of(shard) > 0)
    }

    pub fn is_placeable(&self, rules: u32) -> bool {
        self.kinds.iter().any(|failed| failed & rules == 0)
    }

    pub fn breach(&self, shard: usize, n: usize) -> u32 {
        let broken = self.broken_rules(shard, n);
        if broken >= REQUIRED {
            return REQUIRED;
        }
        let over = self.limits.iter().filter(|c| c.used[n] > c.most[n] && c.of(shard) > 0);
        with_limits(broken, over.fold(0, |bits, c| bits | c.bit))
    }
}

fn intern(list: &mut Vec<u32>, value: u32) -> usize {
    list.iter().position(|v| *v == value).unwrap_or_else(|| {
        list.push(value);
        list.len() - 1
    })
}

pub fn with_limits(breach: u32, limits: u32) -> u32 {
    if limits == 0 { breach } else { breach & !(OVER_LIMIT - 1) | OVER_LIMIT | limits }
}

pub fn explain(breach: u32) -> &'static str {
    match breach {
        REQUIRED.. => "its node breaks a requirement",
        OVER_LIMIT.. => "its node is over a limit",
        1.. => "another node is preferred",
        0 => "balance",
    }
}
