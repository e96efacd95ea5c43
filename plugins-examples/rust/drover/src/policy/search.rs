//! The tree of nodes and the decisions, as in tree.go and search.go.

use std::cmp::Ordering;

use super::state::{explain, with_limits, State, BASE_STEPS, NONE, ROUNDING};
use super::state::{CLOSED, NO_SHARE, OVER_LIMIT, REQUIRED, UNMEASURED};
use super::{Policy, MAX_LOADS};
use crate::{Error, Move, Plan, Snapshot};

const STEPS_PER_NODE: i32 = 40;
const ENOUGH_SHARDS: usize = 32;
const MOST_SHARDS: usize = 512;
const RIVAL_SOURCES: usize = 7;
const RIVAL_SHARDS: usize = 8;
const RIVAL_TARGETS: usize = 16;
const SIZES_PER_STEP: usize = 8;
const MOST_SIZES: usize = 16;
const MOST_GIVERS: usize = 16;
const MOST_PRICE: u64 = 1 << 50;
const TIE_BREAK: f64 = 1e-6;

/// Costs compare field by field.
#[derive(Clone, Copy, Default, PartialEq, PartialOrd)]
struct Cost {
    breach: u32,
    load: f64,
    others: u64,
}

fn cost(breach: u32, load: f64) -> Cost {
    Cost { breach, load, others: 0 }
}

#[derive(Clone, Copy, Default)]
struct Entry {
    level: [f64; MAX_LOADS],
    share: [f64; MAX_LOADS],
    fails: u32,
    lacks: u32,
    others: u64,
    node: usize,
    priority: Cost,
}

#[derive(Clone, Copy, Default)]
struct Headroom {
    free: i64,
    fill: f64,
    divisor: f64,
}

/// A move. `before` is the shard that precedes `shard` in the list of its node.
#[derive(Clone, Copy, Default)]
struct Choice {
    shard: Option<usize>,
    before: Option<usize>,
    to: usize,
    price: u64,
    mends: u32,
    gain: Cost,
}

pub struct Search<'a> {
    t: State<'a>,
    tree: Vec<Entry>,
    headroom: Vec<Headroom>,
    allocating: bool,
    givers: Vec<usize>,
    leaf: Vec<usize>,
    first: Vec<u32>,
    next: Vec<u32>,
    broken: Vec<u32>,
    steps: i32,
    part: [f64; MAX_LOADS],
    amount: [i64; MAX_LOADS],
    fair: f64,
    affordable: u64,
    skipped: bool,
    turn: usize,
    rules: u32,
    has: u32,
    worst: u32,
    peers: u32,
    below: f64,
    best: Option<usize>,
    least: Cost,
}

impl<'a> Search<'a> {
    pub fn new(policy: &'a Policy, s: &'a Snapshot<'a>) -> Self {
        let n = s.nodes.len();
        Search {
            t: State::new(policy, s),
            tree: Vec::new(),
            headroom: Vec::new(),
            allocating: false,
            givers: Vec::new(),
            leaf: vec![0; n],
            first: vec![NONE; n],
            next: Vec::new(),
            broken: vec![0; n],
            steps: BASE_STEPS + STEPS_PER_NODE * n as i32,
            part: [0.0; MAX_LOADS],
            amount: [0; MAX_LOADS],
            fair: 1.0,
            affordable: MOST_PRICE,
            skipped: false,
            turn: 0,
            rules: 0,
            has: 0,
            worst: 0,
            peers: 0,
            below: 0.0,
            best: None,
            least: Cost::default(),
        }
    }

    fn build(&mut self) {
        let (t, others) = (&self.t, self.t.s.other_shards(&self.t.p));
        let mut nodes: Vec<usize> = t.candidates().collect();
        // Positive floats have the order of their bits.
        nodes.sort_unstable_by_key(|&n| (t.fails[n], !t.loads[0].share[n].to_bits(), others[n], n));
        let half = nodes.len().next_power_of_two();
        self.tree = vec![Entry { fails: CLOSED, ..Entry::default() }; 2 * half];
        self.headroom = vec![Headroom::default(); 2 * half * t.limits.len()];
        for (i, n) in (half..).zip(nodes) {
            (self.leaf[n], self.tree[i].others) = (i, others[n]);
            self.measure(n);
        }
        (1..half).rev().for_each(|i| self.merge(i));
    }

    fn measure(&mut self, n: usize) {
        let (t, e) = (&self.t, &mut self.tree[self.leaf[n]]);
        (e.node, e.fails, e.lacks, e.priority) = (n, t.fails[n], t.lacks[n], cost(self.broken[n], 0.0));
        for (r, c) in t.loads.iter().enumerate() {
            e.share[r] = c.share[n];
            let padding = match c.zeros.get(n) {
                Some(&zeros) => c.pad * (t.p.counts[n] as i64 - zeros) as f64 + c.zero_pad * zeros as f64,
                None => c.pad * t.p.counts[n] as f64,
            };
            e.level[r] = (c.used[n] as f64 + padding) / c.whole / c.share[n];
            if e.level[r] > e.priority.load {
                e.priority.load = e.level[r];
            }
        }
        let mut worst = 0;
        for (r, c) in t.limits.iter().enumerate() {
            let headroom = Headroom { free: t.free(c, n), fill: c.fill(n), divisor: c.divisor(n) };
            self.headroom[self.leaf[n] * t.limits.len() + r] = headroom;
            if c.used[n] > c.most[n] && c.bit > worst {
                (worst, e.priority) = (c.bit, cost(with_limits(e.priority.breach, c.bit), c.fill(n)));
            }
        }
        if self.allocating {
            let limits = t.limits.iter().zip(&t.policy.limit);
            let over = limits.filter(|(c, l)| l.1.is_none() && c.mean > t.free(c, n));
            e.priority = cost(!with_limits(t.common & e.fails, over.fold(0, |bits, (c, _)| bits | c.bit)), 0.0);
            (0..t.loads.len()).for_each(|r| e.priority.load -= e.level[r] + 1.0 / (e.share[r] * t.at.len() as f64));
        } else if self.first[n] == NONE {
            e.priority = Cost::default();
        }
    }

    fn merge(&mut self, i: usize) {
        let limits = self.t.limits.len();
        for r in 0..limits {
            let (mut h, other) = (self.headroom[2 * i * limits + r], self.headroom[(2 * i + 1) * limits + r]);
            if other.divisor > 0.0 {
                h.free = h.free.max(other.free);
                h.fill = if other.fill < h.fill { other.fill } else { h.fill };
                h.divisor = if other.divisor > h.divisor { other.divisor } else { h.divisor };
            }
            self.headroom[i * limits + r] = h;
        }
        self.tree.copy_within(2 * i..=2 * i, i);
        let (upper, lower) = self.tree.split_at_mut(2 * i);
        let (e, b) = (&mut upper[i], &lower[1]);
        if b.share[0] == 0.0 {
            return;
        }
        for r in 0..self.t.loads.len() {
            e.level[r] = if b.level[r] < e.level[r] { b.level[r] } else { e.level[r] };
            e.share[r] = if b.share[r] > e.share[r] { b.share[r] } else { e.share[r] };
        }
        (e.fails, e.lacks, e.others) = (e.fails & b.fails, e.lacks & b.lacks, e.others.min(b.others));
        if e.priority < b.priority {
            (e.node, e.priority) = (b.node, b.priority);
        }
    }

    fn update(&mut self, n: usize) {
        let mut i = self.leaf[n];
        if i > 0 {
            self.measure(n);
        }
        while i > 1 {
            i /= 2;
            self.merge(i);
            self.steps -= 1;
        }
    }

    fn add(&mut self, shard: usize, n: usize, sign: i64) {
        let t = &mut self.t;
        t.p.counts[n] = (t.p.counts[n] as i64 + sign) as u32;
        for c in t.loads.iter_mut().chain(&mut t.limits) {
            c.used[n] += sign * c.of(shard);
            if !c.zeros.is_empty() && c.of(shard) == 0 {
                c.zeros[n] += sign;
            }
        }
        self.update(n);
    }

    fn select(&mut self, shard: usize) -> f64 {
        let mut size = 0.0;
        self.steps -= 1;
        self.rules = self.t.rules_of(shard) | UNMEASURED | CLOSED;
        if self.t.lacked != 0 {
            self.has = self.t.loads_of(shard);
        }
        for (part, c) in self.part.iter_mut().zip(&self.t.loads) {
            let value = c.of(shard);
            *part = if value == 0 && !c.zeros.is_empty() { c.zero_pad } else { value as f64 + c.pad } / c.whole;
            size += *part;
        }
        (0..self.t.limits.len()).for_each(|r| self.amount[r] = self.t.needed(r, shard));
        size
    }

    fn cost_at(&mut self, i: usize) -> Cost {
        self.steps -= 1;
        let e = &self.tree[i];
        let lacks = if self.has & e.lacks != 0 { NO_SHARE } else { 0 };
        let mut c = Cost { breach: self.rules & e.fails | lacks, load: 0.0, others: e.others };
        (0..self.t.loads.len()).for_each(|r| c.load += self.part[r] * (e.level[r] + self.part[r] / e.share[r]));
        let (mut over, mut worst, mut fill) = (0, 0, 0.0);
        for (r, limit) in self.t.limits.iter().enumerate() {
            let (amount, h) = (self.amount[r], &self.headroom[i * self.t.limits.len() + r]);
            if amount > h.free {
                over |= limit.bit;
                if limit.bit > worst && amount > 0 {
                    (worst, fill) = (limit.bit, h.fill + amount as f64 / h.divisor);
                }
            }
        }
        c.breach = with_limits(c.breach, over);
        if over & self.peers != 0 {
            c.breach |= CLOSED;
        }
        if worst != 0 {
            c.load = fill + c.load * TIE_BREAK;
            if worst == self.worst && fill >= self.below {
                c.breach |= CLOSED;
            }
        }
        c
    }

    fn find(&mut self, bound: Cost) -> Option<usize> {
        (self.best, self.least) = (None, bound);
        let root = self.cost_at(1);
        self.descend(1, root);
        self.best
    }

    fn descend(&mut self, i: usize, c: Cost) {
        if c >= self.least {
            return;
        }
        if 2 * i >= self.tree.len() {
            (self.best, self.least) = (Some(self.tree[i].node), c);
            return;
        }
        if self.steps < 0 && self.best.is_some() {
            let leaf = self.leaf[self.tree[i].node];
            let c = self.cost_at(leaf);
            return self.descend(leaf, c);
        }
        let (a, b) = ((2 * i, self.cost_at(2 * i)), (2 * i + 1, self.cost_at(2 * i + 1)));
        let (a, b) = if b.1 < a.1 { (b, a) } else { (a, b) };
        self.descend(a.0, a.1);
        self.descend(b.0, b.1);
    }

    pub fn allocate(&mut self, homes: &mut [Option<u32>]) {
        (self.t.tolerance, self.allocating) = (0, true);
        self.build();
        let mut order = Vec::with_capacity(homes.len());
        for (i, home) in homes.iter_mut().enumerate() {
            let shard = self.t.s.shards.at(i).unwrap_or(0) as usize;
            let terms = self.t.rules_of(shard) | if self.t.has_own_limit(shard) { OVER_LIMIT } else { 0 };
            match self.t.p.kept(shard) {
                None => order.push((cost(terms, self.select(shard)), i, shard)),
                Some(None) => {}
                Some(Some(node)) => {
                    *home = Some(node);
                    self.add(shard, node as usize, 1);
                }
            }
        }
        order.sort_unstable_by(|a, b| b.0.partial_cmp(&a.0).unwrap_or(Ordering::Equal).then(a.1.cmp(&b.1)));
        for (k, &(_, i, shard)) in order.iter().enumerate() {
            let reserved = self.steps - self.steps / (order.len() - k) as i32;
            self.steps -= reserved;
            self.select(shard);
            if let Some(node) = self.find(cost(REQUIRED, 0.0)) {
                homes[i] = Some(node as u32);
                self.add(shard, node, 1);
            }
            self.steps += reserved;
        }
    }

    pub fn rebalance(&mut self, plan: &mut Plan) -> Result<(), Error> {
        let (s, budget, mut spent) = (self.t.s, self.t.policy.budget, 0);
        let most = s.config.move_limit(self.t.p.homed, u64::MAX)?.min(s.max_moves);
        if s.candidates.is_empty() || s.mixed_versions() {
            plan.reason = Some(if s.mixed_versions() { "candidates run different versions" } else { "no candidates" });
            return Ok(());
        }
        for (fails, _) in self.t.fails.iter_mut().zip(&self.t.unknown).filter(|(_, unknown)| **unknown) {
            *fails |= UNMEASURED;
        }
        self.list_movable();
        self.build();
        let (mut spare, share) = (BASE_STEPS / 2, BASE_STEPS / 4 / s.nodes.len() as i32 + STEPS_PER_NODE);
        self.fair = self.fair_level();
        while (plan.moves().len() as u64) < most && self.steps > 0 && self.tree[1].priority != Cost::default() {
            let (from, reserved) = (self.tree[1].node, self.steps - spare - share);
            self.put_largest_first(from);
            let floor = self.size_floor(from);
            let mut c = self.choose(from, reserved, floor, Choice::default());
            if c.shard.is_none() && floor > 0 && !self.skipped {
                c = self.choose(from, reserved, 0, c);
            }
            if c.shard.is_none() {
                self.first[from] = NONE;
                self.update(from);
                spare = self.steps - reserved;
                continue;
            }
            let c = self.compare_sources(c, from, RIVAL_SOURCES);
            let shard = c.shard.unwrap_or(0);
            let from = self.t.at[shard] as usize;
            if c.mends == 0 && self.should_wait(shard, c.to) {
                self.first[from] = NONE;
                self.update(from);
                continue;
            }
            if self.t.fails[from] & CLOSED == 0 && self.givers.len() < MOST_GIVERS {
                self.givers.push(from);
            }
            if budget > 0 {
                spent += c.price;
                self.affordable = budget.saturating_sub(spent);
            }
            match c.before {
                Some(before) => self.next[before] = self.next[shard],
                None => self.first[from] = self.next[shard],
            }
            plan.push(Move { shard: shard as u32, target: Some(c.to as u32), reason: Some(explain(c.mends)) });
            self.t.fails[from] |= CLOSED;
            self.first[c.to] = NONE;
            self.add(shard, from, -1);
            self.add(shard, c.to, 1);
            if self.affordable == 0 {
                break;
            }
        }
        Ok(())
    }

    fn should_wait(&mut self, shard: usize, to: usize) -> bool {
        if !self.t.measured || self.givers.is_empty() {
            return false;
        }
        (self.worst, self.peers) = (0, 0);
        let size = self.select(shard);
        let then = self.cost_at(self.leaf[to]);
        then.load > size * self.fair
            && (0..self.givers.len()).any(|k| {
                let c = self.cost_at(self.leaf[self.givers[k]]);
                c.breach & !CLOSED <= then.breach && c.load * (1.0 + self.t.margin(true)) < then.load
            })
    }

    fn fair_level(&self) -> f64 {
        let t = &self.t;
        if t.policy.price.is_none() || !t.limits.is_empty() {
            return 1.0;
        }
        let favoured = t.candidates().filter(|n| (t.fails[*n] ^ self.tree[1].fails) & t.common == 0);
        let sum = favoured.fold(0.0, |sum, n| sum + t.loads[0].share[n]);
        if sum == 0.0 { 1.0 } else { 1.0 / sum }
    }

    fn compares_prices(&self) -> bool {
        self.t.policy.price.is_some() && self.steps > BASE_STEPS / 2 + STEPS_PER_NODE * self.first.len() as i32
    }

    fn compare_sources(&mut self, mut best: Choice, from: usize, left: usize) -> Choice {
        if left == 0 || !self.compares_prices() {
            return best;
        }
        let (breach, first) = (self.tree[1].priority.breach, self.first[from]);
        self.first[from] = NONE;
        self.update(from);
        let next = self.tree[1].node;
        if self.tree[1].priority.breach == breach && self.first[next] != NONE {
            let floor = self.size_floor(next);
            best = self.choose(next, 0, floor, best);
            best = self.compare_sources(best, next, left - 1);
        }
        self.first[from] = first;
        self.update(from);
        best
    }

    fn list_movable(&mut self) {
        let (t, count) = (&self.t, self.t.at.len());
        let mut shard = (t.s.seed % count.max(1) as u64) as usize;
        self.next = vec![0; count];
        let urgent = self.misplaced(shard);
        urgent.iter().for_each(|shard| self.next[*shard] = NONE);
        for _ in 0..count.min(MOST_SHARDS * self.first.len()) {
            shard = if shard == 0 { count } else { shard } - 1;
            if t.at[shard] != NONE && t.p.movable(shard) {
                let n = t.at[shard] as usize;
                if t.fails[n] != 0 {
                    let breach = t.rules_of(shard) & t.fails[n];
                    if self.next[shard] == NONE || breach < REQUIRED && t.unknown[n] {
                        continue;
                    }
                    self.broken[n] |= breach;
                }
                (self.next[shard], self.first[n]) = (self.first[n], shard as u32);
            }
        }
        self.list_overlooked(shard, count.saturating_sub(MOST_SHARDS * self.first.len()));
        urgent.into_iter().for_each(|shard| self.link(shard));
    }

    fn link(&mut self, shard: usize) {
        let n = self.t.at[shard] as usize;
        (self.next[shard], self.first[n]) = (self.first[n], shard as u32);
        self.broken[n] |= self.t.rules_of(shard) & self.t.fails[n];
    }

    fn list_overlooked(&mut self, mut shard: usize, left: usize) {
        if left == 0 {
            return;
        }
        let (mut wanted, mut added) = (vec![0; self.first.len()], vec![0; self.first.len()]);
        self.t.candidates().for_each(|n| wanted[n] = self.overlooked(n));
        if wanted.iter().all(|rules| *rules == 0) {
            return;
        }
        for _ in 0..left {
            let t = &self.t;
            shard = if shard == 0 { t.at.len() } else { shard } - 1;
            let n = t.at[shard] as usize;
            if t.at[shard] == NONE || wanted[n] == 0 {
                continue;
            }
            let fits = t.rules_of(shard) & wanted[n] != 0 || wanted[n] >= OVER_LIMIT && t.has_own_limit(shard);
            if fits && added[n] < MOST_SHARDS / 2 && self.next[shard] != NONE && t.p.movable(shard) {
                self.link(shard);
                added[n] += 1;
                if added[n] == MOST_SHARDS / 4 {
                    wanted[n] &= !NO_SHARE;
                }
            }
        }
    }

    fn overlooked(&self, n: usize) -> u32 {
        let t = &self.t;
        if t.p.counts[n] == 0 || t.unknown[n] && t.fails[n] & t.common < REQUIRED {
            return 0;
        }
        let over = t.limits.iter().zip(&t.policy.limit).any(|(c, l)| l.1.is_some() && c.used[n] > c.most[n]);
        let rules = t.fails[n] & !(self.broken[n] | t.common) & (OVER_LIMIT - 1);
        rules | if over { OVER_LIMIT } else { 0 } | if self.first[n] == NONE { NO_SHARE } else { 0 }
    }

    fn misplaced(&self, start: usize) -> Vec<usize> {
        let t = &self.t;
        let special = match &t.special {
            Some(special) if !t.policy.require.is_empty() => special,
            _ => return Vec::new(),
        };
        let breaks = |&shard: &usize| {
            let (rules, n) = (special[shard], t.at[shard]);
            n != NONE && rules & t.fails[n as usize] >= REQUIRED && t.is_placeable(rules | t.common)
        };
        let shards = (start..special.len()).chain(0..start).rev();
        shards.filter(breaks).filter(|shard| t.p.movable(*shard)).take(MOST_SHARDS).collect()
    }

    fn put_largest_first(&mut self, n: usize) {
        let breach = self.tree[self.leaf[n]].priority.breach;
        for c in self.t.limits.iter().filter(|c| c.measured && breach == OVER_LIMIT | c.bit) {
            let (mut before, mut most, mut seen, mut last, mut link) = (NONE, 0, 0, NONE, self.first[n]);
            while link != NONE && seen < MOST_SHARDS {
                if c.of(link as usize) > most {
                    (before, most) = (last, c.of(link as usize));
                }
                (last, link, seen) = (link, self.next[link as usize], seen + 1);
            }
            self.steps -= (seen / SIZES_PER_STEP) as i32;
            if before != NONE {
                let shard = self.next[before as usize];
                self.next[before as usize] = self.next[shard as usize];
                (self.next[shard as usize], self.first[n]) = (self.first[n], shard);
            }
        }
    }

    fn size_floor(&mut self, n: usize) -> i64 {
        let (t, c, here) = (&self.t, &self.t.loads[0], &self.tree[self.leaf[n]]);
        if !self.compares_prices() || t.loads.len() > 1 || !t.measured || here.priority.breach != 0 {
            return 0;
        }
        let level = if here.level[0] <= self.fair { (here.level[0] + self.tree[1].level[0]) / 2.0 } else { self.fair };
        let (share, mut held, mut below) = (c.share[n] * level * c.whole, 0.0, i64::MAX);
        for _ in 0..MOST_SIZES {
            let (mut largest, mut count, mut seen, mut link) = (0, 0, 0, self.first[n]);
            while link != NONE && seen < MOST_SHARDS {
                let size = c.of(link as usize);
                if size == largest {
                    count += 1;
                } else if size > largest && size < below {
                    (largest, count) = (size, 1);
                }
                (link, seen) = (self.next[link as usize], seen + 1);
            }
            self.steps -= 1 + (seen / SIZES_PER_STEP) as i32;
            if (2 * largest) as f64 <= share * t.margin(true) {
                break;
            }
            (held, below) = (held + count as f64 * (largest as f64 + c.pad), largest);
            if held > share {
                return largest - largest * t.tolerance as i64 / 100;
            }
        }
        0
    }

    fn choose(&mut self, from: usize, reserved: i32, floor: i64, mut best: Choice) -> Choice {
        let (t, here) = (&self.t, self.tree[self.leaf[from]]);
        let (priced, count) = (t.policy.price.is_some(), t.p.counts[from] as f64);
        let margin = t.margin(t.measured);
        let differ = t.measured || priced || t.special.is_some() || !t.limits.is_empty();
        let (rival, mut last, mut link) = (best.shard.is_some(), None, self.first[from]);
        let mut wanted = if rival { RIVAL_SHARDS } else if differ { ENOUGH_SHARDS } else { 1 };
        for seen in 0..MOST_SHARDS {
            let enough = best.shard.is_some() && seen >= wanted;
            if link == NONE || self.steps <= 0 || enough || seen > 0 && best.shard.is_none() && self.steps < reserved {
                break;
            }
            let (shard, before) = (link as usize, last);
            (last, link) = (Some(shard), self.next[shard]);
            if floor > 0 && self.t.loads[0].of(shard) < floor {
                wanted += 1;
                continue;
            }
            let (size, mut now, mut tiny) = (self.select(shard), cost(self.t.breach(shard, from), 0.0), true);
            for r in 0..self.t.loads.len() {
                now.load += self.part[r] * here.level[r];
                tiny &= self.part[r] * count < margin * here.level[r] * here.share[r];
            }
            if (rival || self.skipped) && now.breach == 0 && !self.can_spare(&here, size) {
                continue;
            }
            let mut bound = cost(now.breach, now.load / (1.0 + margin));
            (self.worst, self.peers, self.below) = self.t.ceiling(now.breach, from);
            if self.worst != 0 {
                bound = cost(now.breach + 1, 0.0);
            } else if now.breach >= REQUIRED || tiny {
                bound.load = 0.0;
            } else if !priced && best.gain.breach == 0 {
                let mut needed = best.gain.load;
                if self.t.loads.len() == 1 {
                    needed = if needed >= size / here.share[0] { now.load } else { needed * size };
                }
                if now.load - needed < bound.load {
                    bound.load = now.load - needed;
                }
            }
            if self.find(bound).is_some() {
                self.compare_targets(&mut best, (shard, before), (size, here.share[0]), now, bound);
            }
        }
        best
    }

    fn can_spare(&self, here: &Entry, size: f64) -> bool {
        let load = |r: usize| self.part[r] * (here.level[r] - self.part[r] / (2.0 * here.share[r]));
        (0..self.t.loads.len()).fold(0.0, |sum, r| sum + load(r)) > size * self.fair
    }

    fn target(&mut self, k: usize, shard: usize) -> Option<usize> {
        let s = self.t.s;
        let node = match k {
            0 => return self.best,
            1 => s.standby.at(shard)?,
            2 => s.standby2.at(shard)?,
            _ => {
                self.turn = (self.turn + 1) % s.candidates.len();
                s.candidates[self.turn]
            }
        };
        Some(node as usize).filter(|n| self.leaf[*n] > 0)
    }

    fn compare_targets(
        &mut self,
        best: &mut Choice,
        (shard, before): (usize, Option<usize>),
        (size, share): (f64, f64),
        now: Cost,
        bound: Cost,
    ) {
        let (s, price_of) = (self.t.s, &self.t.policy.price);
        let rivals = if self.compares_prices() { RIVAL_TARGETS.min(s.candidates.len()) } else { 0 };
        for k in 0..if price_of.is_some() { 3 + rivals } else { 1 } {
            let to = match self.target(k, shard) {
                Some(to) => to,
                None => continue,
            };
            let then = self.cost_at(self.leaf[to]);
            let overfills = then.load > self.least.load && then.load > size * self.fair * (1.0 + ROUNDING);
            if k > 0 && (then >= bound || then.breach > self.least.breach || overfills) {
                continue;
            }
            let price = price_of.as_ref().map_or(1, |price| price(s, shard as u32, to as u32).clamp(1, MOST_PRICE));
            if price > self.affordable {
                self.skipped = true;
                continue;
            }
            let mended = bound.breach - then.breach;
            let mut gain = cost(mended, now.load - then.load);
            if mended > 0 {
                let limit = self.t.limits.iter().find(|c| c.bit == self.worst);
                gain.load = limit.map_or(size, |c| c.of(shard) as f64);
                let alone = limit.map_or(0.0, |c| gain.load / c.divisor(self.t.at[shard] as usize));
                if limit.is_some() && self.worst < 1 << MAX_LOADS || alone > 1.0 && alone > then.load {
                    gain.breach = bound.breach;
                }
            } else if self.t.loads.len() == 1 {
                gain.load = (gain.load / size).min(size / share);
            }
            gain.load /= price as f64;
            if best.gain < gain {
                let mends = if mended > 0 { now.breach } else { 0 };
                *best = Choice { shard: Some(shard), before, to, price, mends, gain };
            }
        }
    }
}
