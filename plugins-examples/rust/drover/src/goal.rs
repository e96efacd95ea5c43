//! What a strategy aims at: see docs/strategies/goals.md.

use crate::{filled, Costs, Node, Placement, Snapshot};

/// How many violations the host keeps.
pub const MAX_VIOLATIONS: usize = 16;

/// What a strategy balances.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Measure {
    Shards,
    Traffic,
    Bytes,
    /// It balances nothing.
    None,
}

/// What a strategy aims at for one input. Every field is optional: end the literal with `..Goal::default()`.
#[derive(Default)]
pub struct Goal {
    pub measure: Option<Measure>,
    /// A metric of the shards that the strategy balances, or empty. It replaces `measure`.
    pub metric: String,
    /// A measure of the strategy's own, with one number for each shard. It replaces `measure` and `metric`.
    pub costs: Vec<u64>,
    /// One number for each node, in any unit. A candidate with 0 should be empty. The default is the weights.
    pub shares: Vec<u64>,
    /// How far a node may stay above its share, in percent. It only loosens the default.
    pub above: u64,
    /// Likewise below its share.
    pub below: u64,
    /// Owners follow a hash, so nodes have their shares only on average.
    pub hashed: bool,
    /// Standbys follow the strategy's own rules, instead of spreading over zones and nodes.
    pub own_standbys: bool,
    /// The shards that a rule places. They count like pinned shards.
    pub fixed: Vec<u32>,
    /// The strategy's own rules that the placement breaks, and that it should repair.
    pub violations: Vec<String>,
    /// Up to four measures that the strategy balances at once. They replace `measure`, `metric`, `costs` and `shares`.
    pub loads: Vec<GoalLoad>,
    /// Further metrics that the strategy reads.
    pub metrics: Vec<String>,
    /// One number for each node. Only nodes with the same number are balanced against each other.
    pub groups: Vec<u64>,
    /// The percentage that a move must gain.
    pub tolerance: u64,
    /// The shards that the strategy's rules leave without an owner.
    pub unplaceable: Vec<u32>,
    /// Rules that the placement breaks, even if the strategy cannot repair that. They are only shown.
    pub unmet: Vec<String>,
    /// The most moves of a join or a departure, as a percentage of the least possible; 0 sets no bound.
    pub moves_percent: u64,
}

/// One of the loads that a strategy balances: a measure or a metric.
#[derive(Default)]
pub struct GoalLoad {
    pub measure: Option<Measure>,
    pub metric: String,
    /// One number for each node, in any unit. The default is the weights.
    pub capacities: Vec<u64>,
}

impl Goal {
    /// Adds a violation for a shard, unless the strategy cannot move that shard.
    pub fn misplaced(&mut self, p: &Placement, shard: usize, text: &str) {
        if p.movable(shard) && self.violations.len() < MAX_VIOLATIONS {
            self.violations.push(format!("shard {shard}: {text}"));
        }
    }
}

impl<'a> Snapshot<'a> {
    /// Returns the [`Goal::shares`] of a strategy that gives each shard to the candidate whose load is then least.
    /// `load` returns the load of a node with so many shards, and must not fall as they rise. Pinned shards stay where
    /// they are. The unit is a thousandth of a shard, because nodes that tie for the last shards divide them.
    pub fn shares(&self, load: impl Fn(&Node<'a>, u32) -> u64) -> Vec<u64> {
        self.shares_by("", load)
    }

    /// Is [`Snapshot::shares`] for shards that are weighed by a metric, as in [`Costs`].
    pub fn shares_by(&self, metric: &str, load: impl Fn(&Node<'a>, u32) -> u64) -> Vec<u64> {
        let costs = Costs::new(self, &Placement::new(self), metric);
        let candidates = || self.candidates.iter().map(|c| *c as usize);
        let sum = |counts: &[u32]| candidates().map(|c| counts[c] as u64).sum::<u64>();
        // Each node gets between least and most shards.
        let [least, most, fit] = [(); 3].map(|()| filled(self.nodes.len(), 0u32));
        for shard in self.pinned.iter().map(|pin| pin.shard as usize) {
            if let Some(owner) = self.owners.at(shard) {
                least[owner as usize] += costs.of(shard);
            }
        }
        let pinned = sum(least);
        let shards = sum(costs.held).max(pinned);
        candidates().for_each(|c| most[c] = least[c] + (shards - pinned) as u32);
        let fitting = |c: usize, mut low: u32, mut high: u32, level: u64| {
            while low < high {
                let middle = (low + high + 1) / 2;
                if load(&self.nodes[c], middle) <= level { low = middle } else { high = middle - 1 }
            }
            low
        };
        // As in quickselect, the load of one undecided node is the pivot, until only ties are between the bounds.
        let mut open: Vec<usize> = candidates().filter(|_| shards > pinned).collect();
        while let Some(&node) = open.get(open.len() / 2) {
            let mean = shards as u32 / self.candidates.len() as u32;
            let pivot = ((least[node] + most[node] + 1) / 2).min(2 * (least[node] + mean) + 1);
            let level = load(&self.nodes[node], pivot);
            fit.copy_from_slice(least);
            if level > 0 {
                open.iter().for_each(|&c| fit[c] = fitting(c, least[c], most[c], level - 1));
            }
            fit[node] = fit[node].min(pivot - 1);
            if sum(fit) >= shards {
                most.copy_from_slice(fit);
            } else {
                least.copy_from_slice(fit);
                open.iter().for_each(|&c| fit[c] = fitting(c, least[c], most[c], level));
                fit[node] = fit[node].max(pivot);
                if sum(fit) >= shards {
                    most.copy_from_slice(fit);
                    break;
                }
                least.copy_from_slice(fit);
            }
            open.retain(|&c| least[c] < most[c]);
        }
        let (left, tied) = (shards - sum(least), (sum(most) - sum(least)).max(1));
        let mut shares = vec![0; self.nodes.len()];
        for c in candidates() {
            shares[c] = 1000 * least[c] as u64 + (1000 * left * (most[c] - least[c]) as u64 + tied - 1) / tied;
        }
        shares
    }

    /// Returns each candidate's shards of other types, by node index. All are 0 unless all are known. `p` must be
    /// unchanged.
    pub fn other_shards(&self, p: &Placement) -> &'static [u64] {
        let others = filled(self.nodes.len(), 0);
        for c in self.candidates.iter().map(|c| *c as usize) {
            match self.nodes[c].load.shards {
                Some(all) => others[c] = all.saturating_sub(p.counts[c] as u64),
                None => return filled(self.nodes.len(), 0),
            }
        }
        others
    }
}
