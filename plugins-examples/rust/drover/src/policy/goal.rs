//! Restates the terms without the search, as in goal.go.

use super::state::{explain, with_limits, State, BASE_STEPS, CLOSED, NONE, REQUIRED};
use super::{BYTES, SHARDS, TRAFFIC};
use crate::{Goal, GoalLoad, Measure, MAX_VIOLATIONS};

const DETAILED: usize = 16_384;

fn measure_of(of: &str) -> Option<Measure> {
    match of {
        SHARDS => Some(Measure::Shards),
        TRAFFIC => Some(Measure::Traffic),
        BYTES => Some(Measure::Bytes),
        _ => None,
    }
}

fn is_named(of: &str) -> bool {
    of != SHARDS && of != BYTES
}

impl State<'_> {
    pub fn goal(&self) -> Goal {
        let (policy, tolerance) = (self.policy, if self.measured { self.tolerance } else { 0 });
        let mut g = Goal { measure: Some(Measure::None), tolerance, ..Goal::default() };
        let selective = self.special.is_some() || policy.limit.iter().any(|l| l.1.is_some());
        g.metrics.extend(policy.limit.iter().filter(|l| is_named(l.0)).map(|l| l.0.to_string()));
        for ((of, _), c) in policy.balance.iter().zip(&self.loads) {
            let measure = measure_of(of);
            let metric = if measure.is_none() { of.to_string() } else { String::new() };
            if !selective || self.at.len() <= DETAILED {
                let capacities = c.share.iter().map(|x| ((x.min(1e6) * 1e12) as u64).max((*x > 0.0) as u64));
                g.loads.push(GoalLoad { measure, metric, capacities: capacities.collect() });
            } else if is_named(of) {
                g.metrics.push(of.to_string());
            }
        }
        if selective || !self.limits.is_empty() || self.lacked != 0 || self.fails.iter().any(|rules| *rules != 0) {
            (g.groups, g.unplaceable) = (self.groups(), self.unplaceable());
            self.add_violations(&mut g);
        }
        g.unmet.extend(self.forbidden());
        for (c, l) in self.limits.iter().zip(&policy.limit) {
            let over = self.candidates().filter(|n| c.used[*n] > c.most[*n]).count();
            let load = l.0.trim_start_matches('#');
            g.unmet.extend((over > 0).then(|| format!("nodes over the limit of {load}: {over}")));
        }
        g
    }

    fn forbidden(&self) -> Option<String> {
        if self.policy.require.is_empty() {
            return None;
        }
        let (s, mut fails) = (self.s, self.fails.clone());
        for n in (0..s.nodes.len()).filter(|n| self.loads[0].share[*n] == 0.0) {
            let broken = self.policy.require.iter().enumerate().filter(|(_, rule)| !rule.1(&s.nodes[n]));
            broken.for_each(|(i, _)| fails[n] |= REQUIRED << i);
        }
        let (mut owners, mut standbys) = (0, 0);
        for shard in 0..self.at.len().min(DETAILED) {
            let forbids = |n: Option<u32>| n.map_or(false, |n| self.rules_of(shard) & fails[n as usize] >= REQUIRED);
            owners += forbids(s.owners.at(shard)) as u32;
            standbys += (forbids(s.standby.at(shard)) || forbids(s.standby2.at(shard))) as u32;
        }
        let bound = if self.at.len() > DETAILED { "at least " } else { "" };
        (owners + standbys > 0).then(|| {
            format!(
                "shards on nodes that Require forbids: {bound}{owners} run there, {standbys} have a standby there. \
                 Only the type's own require binds standbys and failovers"
            )
        })
    }

    fn groups(&self) -> Vec<u64> {
        let group = |n: usize| (self.fails[n] & self.common) as u64 | (self.lacks[n] as u64) << 32;
        let mut groups: Vec<u64> = (0..self.fails.len()).map(group).collect();
        for (c, _) in self.limits.iter().zip(&self.policy.limit).filter(|(_, l)| l.1.is_none()) {
            let largest = (0..c.values.len()).map(|shard| c.of(shard)).fold(c.mean, i64::max);
            self.candidates().filter(|n| self.free(c, *n) < largest).for_each(|n| groups[n] = CLOSED as u64 | n as u64);
        }
        groups
    }

    fn on_candidate(&self, shard: usize) -> bool {
        self.at[shard] != NONE && self.loads[0].share[self.at[shard] as usize] > 0.0
    }

    fn add_violations(&self, g: &mut Goal) {
        let mut steps = BASE_STEPS;
        for shard in (0..self.at.len().min(DETAILED)).filter(|shard| self.on_candidate(*shard)) {
            let (owner, rules) = (self.at[shard] as usize, self.rules_of(shard));
            let breach = self.breach(shard, owner);
            if rules != self.common || self.has_own_limit(shard) || breach == REQUIRED {
                g.fixed.push(shard as u32);
            }
            let waits = self.unknown[owner] && breach != REQUIRED;
            if breach == 0 || waits || steps <= 0 || g.violations.len() == MAX_VIOLATIONS {
                continue;
            }
            steps -= self.s.candidates.len() as i32;
            if self.can_mend(shard, owner, breach) {
                g.misplaced(&self.p, shard, explain(breach));
            }
        }
    }

    fn can_mend(&self, shard: usize, owner: usize, breach: u32) -> bool {
        let rules = self.rules_of(shard);
        if breach == REQUIRED {
            return self.is_placeable(rules);
        }
        let (worst, peers, below) = self.ceiling(breach, owner);
        self.candidates().any(|n| {
            let (mut over, mut lower) = (0, true);
            for (r, c) in self.limits.iter().enumerate() {
                let amount = self.needed(r, shard);
                if amount > self.free(c, n) {
                    over |= c.bit;
                    lower &= c.bit != worst || c.fill(n) + amount as f64 / c.divisor(n) < below;
                }
            }
            let then = with_limits(self.broken_rules(shard, n), over);
            !self.unknown[n] && lower && over & peers == 0 && (then < breach || then == breach && worst != 0)
        })
    }

    fn unplaceable(&self) -> Vec<u32> {
        if self.policy.require.is_empty() {
            return Vec::new();
        }
        let mut shards = Vec::new();
        for shard in (0..self.at.len()).filter(|shard| !self.is_placeable(self.rules_of(*shard))) {
            if !self.on_candidate(shard) || shards.len() < DETAILED && self.p.movable(shard) {
                shards.push(shard as u32);
            }
        }
        shards
    }
}
