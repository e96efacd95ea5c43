//! my-strategy is a placement strategy for Drover. See docs/strategies/policies.md in its manual.

use drover::policy::*;

/// States where shards belong. A policy can also have require, limit, share, price, budget and tolerance.
fn policy(settings: &mut Settings) -> Policy {
    let zone = settings.text("zone", "", "zone to use as long as it has a node; empty for any");
    Policy::new("my-strategy")
        // Balance up to four loads: SHARDS, TRAFFIC, BYTES, or a metric of your servers such as "tick_us".
        .balance(SHARDS)
        .prefer(move |node| zone.is_empty() || node.zone == zone)
}

drover::policy!(policy);
