//! The terms of a policy, evaluated for a snapshot.

use super::{read, Policy, Source};
use crate::{
    filled,
    output::{answer, Writer},
    reader::{ARRAY, MAP, TAG},
    Node, Snapshot,
};

const U32S: u64 = 70;
const U64S: u64 = 71;

/// What `drover_price` needs after `drover_terms` has returned.
static mut CALL: Option<&'static (Policy, Snapshot<'static>)> = None;

pub fn answer_terms(source: Source, input: &'static [u8]) -> u64 {
    let evaluate = || {
        let s = Snapshot::read(input, "rebalance")?;
        let call: &'static _ = Box::leak(Box::new((read(source, s.config)?, s)));
        unsafe { CALL = Some(call) } // one thread is all there is
        Ok(write(&call.0, &call.1))
    };
    answer(evaluate())
}

pub fn answer_price(shard: u32, to: u32) -> u64 {
    let (policy, s) = unsafe { CALL }.expect("drover_terms comes first");
    policy.price.as_ref().map_or(1, |price| price(s, shard, to))
}

fn write(p: &Policy, s: &Snapshot) -> Writer {
    let mut w = Writer::map(4);
    w.number("budget", p.budget);
    w.number("tolerance", p.tolerance);
    w.flag("priced", p.price.is_some());
    w.text("terms");
    w.head(ARRAY, p.terms.len() as u64);
    for t in ["require", "limit", "spread", "prefer", "balance", "share"].into_iter().flat_map(|kind| p.all(kind)) {
        w.head(MAP, 5 + t.shards.is_some() as u64 + t.hard as u64 + t.group.is_some() as u64);
        if t.hard {
            w.flag("hard", true);
        }
        if let Some(group) = &t.group {
            w.text("groups");
            w.head(TAG, U32S);
            w.bytes(groups(s, group));
        }
        w.string("kind", t.kind);
        w.string("name", t.name);
        w.string("of", t.of);
        w.number("percent", t.percent);
        w.text("nodes");
        w.head(TAG, U64S);
        w.bytes(figures(s, t.kind == "require" || t.kind == "spread" || t.hard, &t.figure));
        if let Some(only) = &t.shards {
            w.text("shards");
            w.bytes(selection(s, only));
        }
    }
    w
}

/// Evaluates a function for the candidates, or for all nodes.
fn figures(s: &Snapshot, all_nodes: bool, figure: &dyn Fn(&Node) -> u64) -> &'static [u8] {
    let bytes = filled(8 * s.nodes.len(), 0u8);
    let mut set = |n: usize| bytes[8 * n..][..8].copy_from_slice(&figure(&s.nodes[n]).to_le_bytes());
    if all_nodes {
        (0..s.nodes.len()).for_each(set);
    } else {
        s.candidates.iter().for_each(|n| set(*n as usize));
    }
    bytes
}

fn groups(s: &Snapshot, group: &dyn Fn(u32) -> u32) -> &'static [u8] {
    let bytes = filled(4 * s.shard_count(), 0u8);
    for (shard, number) in bytes.chunks_exact_mut(4).enumerate() {
        number.copy_from_slice(&group(shard as u32).to_le_bytes());
    }
    bytes
}

fn selection(s: &Snapshot, only: &dyn Fn(u32) -> bool) -> &'static [u8] {
    let bits = filled((s.shard_count() + 7) / 8, 0u8);
    for shard in (0..s.shard_count()).filter(|shard| only(*shard as u32)) {
        bits[shard / 8] |= 1 << (shard % 8);
    }
    bits
}
