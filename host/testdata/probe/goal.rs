//! What the SDK reads and derives, as a goal: see sdk_goal_test.go.

use drover::*;

struct Probe;

impl Strategy for Probe {
    const DESCRIPTION: Description = Description {
        name: "probe",
        version: "1",
        summary: "",
        config: &[
            ConfigKey { key: "i", default: Value::Int(-3), help: "" },
            ConfigKey { key: "f", default: Value::Float(-1.1), help: "" },
            ConfigKey { key: "l", default: Value::Texts(&["a", "b"]), help: "" },
            ConfigKey { key: "t", default: Value::Table, help: "" },
        ],
    };

    fn configure(_: Config) -> Result<(), Error> { Err("unused") }
    fn allocate(_: &Snapshot, _: &mut [Option<u32>]) -> Result<(), Error> { Err("unused") }
    fn rebalance(_: &Snapshot, _: &mut Plan) -> Result<(), Error> { Err("unused") }

    fn goal(s: &Snapshot) -> Result<Option<Goal>, Error> {
        let (p, c) = (Placement::new(s), s.config);
        let measures = [None, Some(Measure::Shards), Some(Measure::Traffic), Some(Measure::Bytes), Some(Measure::None)];
        let excess = |shards: u32| ((shards as u64 > s.seed % 50) as u64) << 60;
        let mut goal = Goal {
            measure: measures[(s.seed % 5) as usize],
            shares: s.shares(|node, shards| shards as u64 * 1000 / (node.weight + 1) + excess(shards)),
            above: c.int("i", -3)? as u64,
            below: c.float("f", -1.1)?.to_bits(),
            hashed: s.seed & 1 != 0,
            own_standbys: s.seed & 2 != 0,
            metric: s.metric("größe").map_or("", |_| "größe").into(),
            violations: c.texts("l", &["a", "b"])?.iter().map(|text| text.to_string()).collect(),
            ..Goal::default()
        };
        let (table, cost, others) = (c.table("t")?, c.share("s", 7)? + c.move_limit(p.homed, 3)?, s.other_shards(&p));
        for key in table.keys()? {
            goal.violations.push(table.text(key, "")?.into());
        }
        for shard in 0..s.shard_count() {
            let of_node = s.nodes[shard % others.len()].metric("größe").unwrap_or(u64::MAX);
            let of_shard = s.metric("größe").map_or(0, |values| values.at(shard).unwrap_or(u32::MAX));
            goal.costs.push((cost + others[shard % others.len()] + of_shard as u64).wrapping_add(of_node));
            if shard % 2 == 1 { goal.fixed.push(shard as u32) } else { goal.misplaced(&p, shard, "é") }
        }
        Ok(Some(goal))
    }
}

strategy!(Probe);
