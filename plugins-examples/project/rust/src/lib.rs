//! my-strategy is a strategy for Drover: shards live on the nodes that are loaded least, in one zone where the configuration names it.

use drover::{
    filled, Config, ConfigKey, Costs, Description, Error, Goal, Measure, Move, Node, Placement, Plan, Snapshot,
    Strategy, Value,
};

struct MyStrategy;

/// What `[type.config]` of node.toml may hold.
struct Settings<'a> {
    zone: &'a str,
    max_moves: u64,
}

fn read(config: Config) -> Result<Settings, Error> {
    Ok(Settings { zone: config.text("zone", "")?, max_moves: config.uint("max_moves", 3)? })
}

/// What load counts. Name a metric that your servers report, such as "tick_us", or a proxy's "sent", and each shard
/// counts by that figure: an average one as 100 shards. If it is empty, each counts as one.
const METRIC: &str = "";

/// The rule, and what to edit: how loaded a node is with so many shards. A shard goes where that is least, and moves only to less than it leaves: as long as
/// more shards are never less load, moves come to an end.
fn load(node: &Node, shards: u32, set: &Settings) -> u64 {
    const ELSEWHERE: u64 = 1 << 60; // more than any load within the zone
    let load = shards as u64 * 1_000_000 / node.weight.max(1);
    if set.zone.is_empty() || node.zone == set.zone { load } else { load + ELSEWHERE }
}

/// To bound its fuel, a rebalance compares so many shards for a move, and gives up after so many nodes without one.
const MAX_TRIES: usize = 256;
const MAX_STUCK: usize = 8;

impl Strategy for MyStrategy {
    const DESCRIPTION: Description = Description {
        name: "my-strategy",
        version: "1",
        summary: "Shards live on the nodes that are loaded least, in one zone if need be.",
        config: &[
            ConfigKey { key: "zone", default: Value::Text(""), help: "zone to live in as long as it has a node; empty for any" },
            ConfigKey { key: "max_moves", default: Value::Uint(3), help: "most moves of one rebalance; 0 moves nothing" },
        ],
    };

    /// Refuses a bad configuration when the strategy is loaded.
    fn configure(config: Config) -> Result<(), Error> {
        read(config).map(|_| ())
    }

    /// Tells the tests and the cluster which placement load leads to. They cannot see a mistake in load
    /// itself: check that with a scenario, or add violations that do not call it.
    fn goal(s: &Snapshot) -> Result<Option<Goal>, Error> {
        let set = read(s.config)?;
        let shares = s.shares_by(METRIC, |node, shards| load(node, shards, &set));
        Ok(Some(Goal { measure: Some(Measure::Shards), metric: METRIC.into(), shares, ..Goal::default() }))
    }

    /// Finds a home for each of some shards.
    fn allocate(s: &Snapshot, homes: &mut [Option<u32>]) -> Result<(), Error> {
        let (set, p) = (read(s.config)?, Placement::new(s));
        let others = s.other_shards(&p); // they break ties, so that small types spread out
        let costs = Costs::new(s, &p, METRIC);
        let next = filled(s.nodes.len(), 0); // how loaded each candidate would be with one shard more
        for c in s.candidates.iter().map(|c| *c as usize) {
            next[c] = load(&s.nodes[c], costs.held[c] + costs.average, &set);
        }
        for (i, home) in homes.iter_mut().enumerate() {
            let shard = s.shards.at(i).unwrap_or(0) as usize;
            let least_loaded = || s.candidates.iter().copied().min_by_key(|c| (next[*c as usize], others[*c as usize]));
            *home = p.kept(shard).unwrap_or_else(least_loaded); // one that is pinned, or waits for a node that is away, is not ours to place
            if let Some(node) = home.map(|node| node as usize) {
                costs.held[node] += costs.of(shard);
                next[node] = load(&s.nodes[node], costs.held[node] + costs.average, &set);
            }
        }
        Ok(())
    }

    /// Moves shards from the node that is loaded most to the one that is loaded least.
    /// The host balances standbys, unless this calls `plan.move_standby` or `plan.keep_standbys`.
    /// To remember something, call `plan.remember`: the next call finds it in `s.memo`.
    fn rebalance(s: &Snapshot, plan: &mut Plan) -> Result<(), Error> {
        let (set, p) = (read(s.config)?, Placement::new(s));
        let others = s.other_shards(&p); // they break ties, so that small types spread out
        let costs = Costs::new(s, &p, METRIC);
        if s.mixed_versions() {
            plan.reason = Some("an upgrade is under way");
            return Ok(());
        }
        // The shards of each node that may move, lowest first: first[node], then next[shard].
        let first = filled(s.nodes.len(), None);
        let next = filled(s.shard_count(), None);
        for shard in (0..s.shard_count()).rev().filter(|shard| p.movable(*shard)) {
            if let Some(owner) = s.owners.at(shard) {
                next[shard] = first[owner as usize];
                first[owner as usize] = Some(shard);
            }
        }
        let mut stuck = 0;
        while stuck < MAX_STUCK && (plan.moves().len() as u64) < set.max_moves {
            let held = &*costs.held;
            let (mut from, mut most, mut to, mut least) = (0, 0, 0, u64::MAX);
            for c in s.candidates.iter().map(|c| *c as usize).filter(|c| !costs.unknown[*c]) {
                let now = load(&s.nodes[c], held[c], &set);
                let then = load(&s.nodes[c], held[c] + costs.average, &set);
                if now > most && first[c].is_some() {
                    from = c;
                    most = now;
                }
                if (then, others[c]) < (least, others[to]) {
                    to = c;
                    least = then;
                }
            }
            if most == 0 || load(&s.nodes[to], held[to] + 1, &set) >= most {
                break; // no shard would be better off
            }
            // Choose the shard that leaves the higher of the two loads lowest, and note the one before it.
            let (mut best, mut lowest, mut before) = (None, u64::MAX, None);
            let tries = if METRIC.is_empty() { 1 } else { MAX_TRIES };
            for shard in std::iter::successors(first[from], |shard| next[*shard]).take(tries) {
                let cost = costs.of(shard);
                let there = load(&s.nodes[to], held[to] + cost + costs.margin(from), &set);
                let higher = there.max(load(&s.nodes[from], held[from] - cost, &set));
                // An almost idle shard stays, unless it would be better off even if it were alone here.
                let stays = 10 * cost < costs.average && there >= load(&s.nodes[from], cost, &set);
                if !stays && there < most && higher < lowest {
                    (best, lowest) = (Some((before, shard)), higher);
                }
                before = Some(shard);
            }
            let (before, shard) = match best {
                Some(best) => best,
                None => {
                    (first[from], stuck) = (None, stuck + 1); // its shards are too large, so try the next node
                    continue;
                }
            };
            if !plan.push(Move { shard: shard as u32, target: Some(to as u32), reason: None }) {
                break; // the host takes no more
            }
            match before {
                Some(before) => next[before] = next[shard],
                None => first[from] = next[shard],
            }
            costs.held[from] -= costs.of(shard);
            costs.held[to] += costs.of(shard);
        }
        Ok(())
    }
}

drover::strategy!(MyStrategy);
