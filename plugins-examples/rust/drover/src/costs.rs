//! Shards, weighed by a metric.

use crate::{filled, Column, Placement, Snapshot};

/// The cost of an average shard, if a metric weighs them.
const AVERAGE: u32 = 100;

/// Counts shards by a metric. An average shard then costs about 100 and an idle one 1, whatever the metric's unit. If
/// the shards have no such metric, each costs 1.
pub struct Costs<'a> {
    /// The cost of each node's shards. A handoff counts at its target.
    pub held: &'static mut [u32],
    /// By node: the figure of one of its shards is missing, so a rebalance should leave it alone.
    pub unknown: &'static mut [bool],
    /// The cost of an average shard.
    pub average: u32,
    values: Option<Column<'a>>,
    scale: f64,
}

impl<'a> Costs<'a> {
    /// Weighs the shards by a metric, or counts them if its name is empty. `p` must be unchanged.
    pub fn new(s: &Snapshot<'a>, p: &Placement, metric: &str) -> Self {
        let nodes = s.nodes.len();
        let (held, unknown) = (filled(nodes, 0), filled(nodes, false));
        let mut c = Costs { held, unknown, average: 1, values: s.metric(metric), scale: 0.0 };
        let values = match c.values {
            Some(values) => values,
            None => {
                c.held.copy_from_slice(p.counts);
                // A new leader has not heard of any metric yet.
                for (unknown, n) in c.unknown.iter_mut().zip(s.nodes) {
                    *unknown = !metric.is_empty() && n.load.shards.is_some() && n.load.rate.is_none();
                }
                return c;
            }
        };
        let known = (0..values.len()).filter_map(|shard| values.at(shard));
        let (sum, count) = known.fold((0, 0), |(sum, count), v| (sum + v as u64, count + 1));
        if sum > 0 {
            (c.average, c.scale) = (AVERAGE, (AVERAGE as u64 * count) as f64 / sum as f64);
        }
        for shard in 0..values.len() {
            if let Some(owner) = s.owners.at(shard) {
                c.held[owner as usize] += c.of(shard);
                c.unknown[owner as usize] |= values.at(shard).is_none();
            }
        }
        for (shard, target) in s.busy.iter().filter_map(|b| Some((b.shard as usize, b.node?))) {
            c.held[target as usize] += c.of(shard);
            if let Some(owner) = s.owners.at(shard) {
                c.held[owner as usize] -= c.of(shard);
            }
        }
        c
    }

    /// Returns the cost of a shard. One whose figure is unknown counts as an average one.
    pub fn of(&self, shard: usize) -> u32 {
        let value = self.values.and_then(|values| values.at(shard));
        value.map_or(self.average, |v| 1 + (v as f64 * self.scale) as u32)
    }

    /// Returns by how much a move must leave its target below what the node holds now. Without it, the noise of a
    /// metric would keep shards moving. It is 0 if shards are only counted.
    pub fn margin(&self, node: usize) -> u32 {
        self.values.map_or(0, |_| self.held[node] / 16)
    }
}
