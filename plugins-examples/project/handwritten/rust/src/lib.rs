//! my-strategy is a placement strategy for Drover. Each node has a pseudo-random score for each shard, and the highest
//! one wins (rendezvous hashing). See docs/strategies/rust.md in Drover's manual.

use drover::{Config, ConfigKey, Description, Error, Goal, Measure, Move, Placement, Plan, Snapshot, Strategy, Value};

struct MyStrategy;

/// Bounds the fuel of a rebalance.
const MAX_SCORES: usize = 200_000;

/// Returns each candidate with the FNV-1a hash of its name.
fn hash_names(s: &Snapshot) -> Vec<(u32, u64)> {
    let step = |hash: u64, byte: u8| (hash ^ byte as u64).wrapping_mul(0x100000001b3);
    s.candidates.iter().map(|&c| (c, s.nodes[c as usize].name.bytes().fold(0xcbf29ce484222325, step))).collect()
}

/// The rule, and what to edit. It returns the node for a shard.
fn owner(hashes: &[(u32, u64)], shard: usize) -> Option<u32> {
    let score = |hash: u64| {
        let x = (hash ^ (shard as u64).wrapping_mul(0x9e3779b97f4a7c15)).wrapping_mul(0xff51afd7ed558ccd);
        (x ^ x >> 32).wrapping_mul(0xc4ceb9fe1a85ec53)
    };
    hashes.iter().max_by_key(|(_, hash)| score(*hash)).map(|(node, _)| *node)
}

impl Strategy for MyStrategy {
    const DESCRIPTION: Description = Description {
        name: "my-strategy",
        version: "1",
        summary: "",
        config: &[ConfigKey { key: "max_moves", default: Value::Uint(u64::MAX), help: "most moves of one rebalance" }],
    };
    const IGNORES_CAPACITY: bool = true;

    /// Refuses a bad configuration when the strategy is loaded.
    fn configure(config: Config) -> Result<(), Error> {
        config.move_limit(0, u64::MAX).map(|_| ())
    }

    /// Tells the tests what to expect: a hash, in which a join or a departure moves only that node's shards.
    fn goal(_: &Snapshot) -> Result<Option<Goal>, Error> {
        Ok(Some(Goal { measure: Some(Measure::Shards), hashed: true, moves_percent: 100, ..Goal::default() }))
    }

    /// Finds an owner for each of some shards.
    fn allocate(s: &Snapshot, homes: &mut [Option<u32>]) -> Result<(), Error> {
        let (p, hashes) = (Placement::new(s), hash_names(s));
        for (i, home) in homes.iter_mut().enumerate() {
            let shard = s.shards.at(i).unwrap_or(0) as usize;
            *home = p.kept(shard).unwrap_or_else(|| owner(&hashes, shard)); // pinned, or waiting for its node
        }
        Ok(())
    }

    /// Moves the shards that are elsewhere. In a large cluster, the seed says which ones a call examines.
    fn rebalance(s: &Snapshot, plan: &mut Plan) -> Result<(), Error> {
        let (p, hashes, count) = (Placement::new(s), hash_names(s), s.shard_count());
        let most = s.config.move_limit(p.homed, u64::MAX)?;
        if hashes.is_empty() || s.mixed_versions() {
            return Ok(());
        }
        for i in 0..count.min(MAX_SCORES / hashes.len()) {
            let shard = ((s.seed % count as u64) as usize + i) % count;
            let (from, target) = (s.owners.at(shard), owner(&hashes, shard));
            if from.is_some() && from != target && p.movable(shard) && (plan.moves().len() as u64) < most {
                plan.push(Move { shard: shard as u32, target, reason: None });
            }
        }
        Ok(())
    }
}

drover::strategy!(MyStrategy);
