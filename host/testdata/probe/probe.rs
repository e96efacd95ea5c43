//! What the SDK says of a snapshot, as moves: see sdk_probe_test.go.
#![no_std]

use drover::{say, Column, Config, ConfigKey, Description, Error, Move, Placement, Plan, Snapshot, Strategy, Value};

struct Probe;

impl Strategy for Probe {
    const DESCRIPTION: Description = Description {
        name: "probe",
        version: "1",
        summary: "",
        config: &[
            ConfigKey { key: "u", default: Value::Uint(0), help: "" },
            ConfigKey { key: "b", default: Value::Bool(false), help: "" },
            ConfigKey { key: "größe", default: Value::Text(""), help: "" },
        ],
    };
    const IGNORES_CAPACITY: bool = true;

    fn configure(_: Config) -> Result<(), Error> {
        Err(say(&["éééééééééééééééééééééééééééééééééééééééé", "éééééééééééééééééééééééééééééééééééééééé", "éééééééééééééééééééééééééééééééééééééééé"]))
    }

    fn allocate(s: &Snapshot, homes: &mut [Option<u32>]) -> Result<(), Error> {
        for (i, home) in homes.iter_mut().enumerate() {
            *home = s.shards.at(i);
        }
        // There is no such number, however its place is reckoned.
        if s.shards.at(homes.len()).is_some() || s.shards.at(1 << 30).is_some() || s.owners.at(1 << 31).is_some() || s.owners.at(usize::MAX).is_some() {
            return Err("a number that is not there");
        }
        Ok(())
    }

    fn place_standbys(s: &Snapshot, _: &[Option<u32>], standbys: &mut [[Option<u32>; 2]]) -> Result<(), Error> {
        for (i, nodes) in standbys.iter_mut().enumerate() {
            *nodes = [s.standby.at(i), s.standby2.at(i)];
        }
        Ok(())
    }

    fn rebalance(s: &Snapshot, plan: &mut Plan) -> Result<(), Error> {
        let most = s.max_shards.to_le_bytes();
        plan.remember(if s.stoppable { &most } else { s.memo });
        let (u, b) = (s.config.uint("u", 7)?, s.config.bool("b", true)?);
        plan.reason = Some(say(&[s.config.text("größe", "default")?]));
        plan.push(Move { shard: (u >> 32) as u32, target: Some(u as u32 >> 1), reason: plan.reason });
        let mut push = |shard: u32, target: Option<u32>| plan.push(Move { shard, target, reason: None });
        push(u as u32 & 1, Some(b as u32));
        let p = Placement::new(s);
        push(0, Some(p.homed));
        for (i, count) in p.counts.iter().enumerate() {
            push(i as u32, Some(*count));
        }
        for n in s.nodes.iter() {
            push(n.load.shards.unwrap_or(5) as u32, Some(n.load.shards.is_some() as u32));
            push(n.load.bytes.unwrap_or(u64::MAX) as u32, Some(0));
        }
        for i in 0..s.load_read.len() {
            push(s.load_read.at(i).unwrap_or(u32::MAX), s.load_write.at(i));
        }
        for i in 0..s.shard_count() {
            push(p.movable(i) as u32, p.kept(i).unwrap_or(Some(99999)));
        }
        if !s.standby.is_empty() {
            plan.keep_standbys();
        }
        if s.standby2.is_empty() {
            return Ok(());
        }
        for j in s.joining {
            plan.move_standby(j.shard, j.node.unwrap(), 0);
        }
        let low = |figure: Option<u64>| figure.unwrap_or(u64::MAX) as u32;
        for l in s.nodes.iter().map(|n| n.load) {
            plan.move_standby(low(l.rate_fast), low(l.rate_slow) >> 1, low(l.work) >> 1);
            plan.move_standby(low(l.other_rate), low(l.other_bytes) >> 1, low(l.other_work) >> 1);
            plan.move_standby(low(l.busy), low(l.handled) >> 1, low(l.service_time) >> 1);
            plan.move_standby(low(l.delay), low(l.failures) >> 1, 0);
        }
        for i in 0..s.shard_count() {
            let at = |c: Column| c.at(i).unwrap_or(u32::MAX);
            plan.move_standby(at(s.standby2), at(s.load_age), at(s.load_work));
            plan.move_standby(i as u32, at(s.load_rate_fast), at(s.load_rate_slow));
        }
        Ok(())
    }
}

drover::strategy!(Probe);
