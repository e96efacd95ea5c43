//! Uses what ordinary code does: text, maps, sorting, closures, and a panic on purpose.

use std::collections::{BTreeMap, HashMap};

use drover::{log, Config, ConfigKey, Description, Error, Level, Move, Placement, Plan, Snapshot, Strategy, Value};

struct Ordinary;

impl Strategy for Ordinary {
    const DESCRIPTION: Description = Description {
        name: "ordinary",
        version: "1",
        summary: "Shards go round the nodes of the zones, in the order of their names.",
        config: &[ConfigKey { key: "panic", default: Value::Bool(false), help: "ends each call" }],
    };

    fn configure(config: Config) -> Result<(), Error> {
        config.bool("panic", false).map(|_| ())
    }

    fn allocate(s: &Snapshot, homes: &mut [Option<u32>]) -> Result<(), Error> {
        let p = Placement::new(s);
        let mut zones: HashMap<String, Vec<u32>> = HashMap::new();
        for c in s.candidates {
            zones.entry(s.nodes[*c as usize].zone.to_string()).or_default().push(*c);
        }
        let mut order: Vec<(String, u32)> = zones.iter().flat_map(|(zone, nodes)| nodes.iter().map(move |n| (format!("{zone}/{n:04}"), *n))).collect();
        order.sort();
        for (i, home) in homes.iter_mut().enumerate() {
            let shard = s.shards.at(i).unwrap_or(0) as usize;
            *home = p.kept(shard).unwrap_or_else(|| order.get(shard % order.len().max(1)).map(|o| o.1));
        }
        log(Level::Info, &format!("{} shards over {} zones, {:.2} each", homes.len(), zones.len(), homes.len() as f64 / zones.len().max(1) as f64));
        time_and_chance(s.seed)
    }

    fn rebalance(s: &Snapshot, plan: &mut Plan) -> Result<(), Error> {
        let names: BTreeMap<&str, u32> = s.candidates.iter().map(|c| (s.nodes[*c as usize].name, *c)).collect();
        if s.config.bool("panic", false)? && s.shard_count() > 4 {
            let last = names.values().nth(s.nodes.len() + 7); // there is none
            panic!("no node for {} shards: {:?}", s.shard_count(), last);
        }
        let p = Placement::new(s);
        let first = names.values().next().copied();
        for shard in (0..s.shard_count()).filter(|shard| p.movable(*shard)) {
            if s.owners.at(shard).is_some() && s.owners.at(shard) != first && shard % 7 == 0 {
                plan.push(Move { shard: shard as u32, target: first, reason: None });
            }
        }
        Ok(())
    }
}

/// Waits, where the target has a clock, and draws a number.
fn time_and_chance(seed: u64) -> Result<(), Error> {
    use std::hash::{BuildHasher, Hasher};
    use std::time::{Duration, Instant, SystemTime};

    let mut chance = std::collections::hash_map::RandomState::new().build_hasher();
    chance.write_u64(seed);
    if cfg!(target_os = "wasi") {
        let (from, pause) = (Instant::now(), Duration::from_secs(1 + chance.finish() % 60));
        std::thread::sleep(pause);
        if from.elapsed() != pause {
            return Err("the clock does not show what was waited");
        }
        print!("{:?} whole\nunfinished", SystemTime::now());
    }
    Ok(())
}

drover::strategy!(Ordinary);
