//! The policies of internal/testkit/policies, in Rust.

use drover::{policy::*, Node};

fn lacks(role: &'static str) -> impl Fn(&Node) -> bool {
    move |n| !n.has_role(role)
}

fn policy(settings: &mut Settings) -> Policy {
    let p = Policy::new("policies").tolerance(settings.uint("tolerance", 0, "in percent"));
    let percent = settings.uint("percent", 5, "of the canaries");
    match settings.text("policy", "", "its name") {
        "even" => p.balance_by(SHARDS, |_| 1).budget(10),
        "rooms" => p.balance("tick_us").limit("players", |n| 120 * n.weight).named("seats"),
        "two" => p.balance("cpu_us").balance_by("heap_kb", |n| n.weight << n.has_role("himem") as u64),
        "lease" => p.balance(TRAFFIC).price(|s, i, to| if s.standby.at(i as usize) == Some(to) { 1 } else { 10 }),
        "slicer" => {
            p.balance("tick_us").budget(1 << 30).price(|s, i, _| (1 << 20) + s.load_bytes.wide(i as usize).unwrap_or(0))
        }
        "spot" => p.prefer(lacks("spot")).limit(SHARDS, |n| if n.has_role("spot") { 1 << 20 } else { n.weight / 5 }),
        "canary" => p.share(percent, |n| n.has_role("canary")),
        "apart" => p
            .balance(TRAFFIC)
            .limit_for(|s| s < 3, SHARDS, |_| 1)
            .prefer_for(|s| s % 8 == 7, |n| n.zone == "z1")
            .named("near"),
        "gpu" => p.require_for(|s| s % 4 == 0, lacks("no-gpu")).named("gpu"),
        "both" => p.balance(TRAFFIC).balance(BYTES),
        "four" => {
            p.balance(TRAFFIC).balance(BYTES).balance("cpu_us").balance("heap_kb").limit(SHARDS, |n| 400 * n.weight)
        }
        "metric" => p.balance("tick_us"),
        "mixed" => p
            .balance(TRAFFIC)
            .balance(BYTES)
            .require(lacks("no-gpu"))
            .prefer(|n| n.zone == "z1")
            .share(percent, lacks("spot"))
            .limit_for(|s| s % 4 == 0, "players", |n| n.weight << n.has_role("himem") as u64)
            .limit(SHARDS, |n| if n.has_role("spot") { 1 << 20 } else { n.weight / 5 })
            .limit(TRAFFIC, |_| 5000),
        "tagged" => p
            .require_for(|s| s < 3, |node| node.tag("region") == Some("eu"))
            .balance_by(SHARDS, |node| node.tag("gpus").and_then(|tag| tag.parse().ok()).unwrap_or(0)),
        "video" => {
            p.balance_by("cpu_us", |n| n.tag("gpus").and_then(|tag| tag.parse().ok()).unwrap_or(0)).balance("heap_kb")
        }
        "retire" => p
            .prefer(lacks("spot"))
            .price(|s, i, to| 1 + (s.owners.at(i as usize).unwrap() + to) as u64 % 2 * 3)
            .budget(10),
        "hard" => p.balance("tick_us").limit("players", |n| 120 * n.weight).hard().named("seats"),
        "zones" => p.spread(|n| n.zone).grouped(|s| s / 3),
        "spread" => p.spread(|n| n.zone).grouped(|s| s / 3).named("zones").spread_for(|s| s % 8 == 0, |n| n.name),
        "misspelt" => p.balance("#requests"),
        "tiers" => p
            .require(lacks("no-gpu"))
            .prefer(lacks("spot"))
            .prefer(|n| n.zone == "z1")
            .limit(BYTES, |_| 1 << 38)
            .limit(TRAFFIC, |_| 5000),
        _ => p,
    }
}

drover::policy!(policy);
