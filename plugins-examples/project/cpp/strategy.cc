// my-strategy is a strategy for Drover: shards live on the nodes that are loaded least, in one zone where the
// configuration names it.
#include <algorithm>
#include <vector>

#define DROVER_GOAL
#include "drover.h"

static const drover_config_key keys[] = {
	{"zone", "string", "zone to live in as long as it has a node; empty for any", 0, ""},
	{"max_moves", "uint", "most moves of one rebalance; 0 moves nothing", 3, nullptr},
};
static const drover_description strategy_description = {
	"my-strategy", "1", "Shards live on the nodes that are loaded least, in one zone if need be.", keys, 2};

// What [type.config] of node.toml may hold.
struct Settings {
	drover_text zone;
	u64 max_moves;

	const char *read(drover_value config) {
		const char *error = drover_config_text(config, "zone", "", &zone);
		return error ? error : drover_config_uint(config, "max_moves", 3, &max_moves);
	}
};

// metric is what load counts. Name one that your servers report, such as "tick_us", or a proxy's "sent", and each shard
// counts by that figure: an average one as 100 shards. If it is empty, each counts as one.
static const char metric[] = "";

// load is the rule, and what to edit: how loaded a node is with so many shards. A shard goes where that is least, and
// moves only to less than it leaves: as long as more shards are never less load, moves come to an end.
static u64 load(const drover_node &node, u32 shards, const Settings &set) {
	const u64 elsewhere = u64{1} << 60; // more than any load within the zone
	u64 load = shards * u64{1000000} / std::max<u64>(node.weight, 1);
	return set.zone.len && !drover_same(node.zone, set.zone) ? load + elsewhere : load;
}

// Refuses a bad configuration when the strategy is loaded.
static const char *strategy_configure(drover_value config) { return Settings().read(config); }

// Tells the tests and the cluster which placement load leads to. They cannot see a mistake in load
// itself: check that with a scenario, or add violations that do not call it.
static const char *strategy_goal(const drover_snapshot *s, drover_goal *goal) {
	Settings set;
	if (const char *error = set.read(s->config)) return error;
	auto load_of = [](const drover_node *node, u32 shards, const void *context) {
		return load(*node, shards, *static_cast<const Settings *>(context));
	};
	goal->measure = "shards", goal->metric = metric;
	goal->shares = drover_shares_by(s, metric, load_of, &set);
	return nullptr;
}

// Finds a home for each of some shards.
static const char *strategy_allocate(const drover_snapshot *s, u32 *homes) {
	Settings set;
	if (const char *error = set.read(s->config)) return error;
	drover_placement p = drover_place(s);
	const u64 *others = drover_other_shards(s, &p); // they break ties, so that small types spread out
	const drover_costs costs = drover_weigh(s, &p, metric);
	u32 *held = costs.held;
	const std::vector<u32> candidates(s->candidates, s->candidates + s->candidate_count);

	std::vector<u64> next(s->node_count); // how loaded each candidate would be with one shard more
	for (u32 c : candidates) next[c] = load(s->nodes[c], held[c] + costs.average, set);
	auto lighter = [&](u32 a, u32 b) { return next[a] != next[b] ? next[a] < next[b] : others[a] < others[b]; };

	for (u32 i = 0; i < s->shards.count; i++) {
		// A shard that is pinned, or waits for a node that is away, is not ours to place.
		u32 node = drover_kept(&p, drover_at(s->shards, i));
		if (node == DROVER_FREE)
			node = candidates.empty() ? DROVER_NONE : *std::min_element(candidates.begin(), candidates.end(), lighter);
		homes[i] = node;
		if (node == DROVER_NONE) continue;
		held[node] += drover_cost(&costs, drover_at(s->shards, i));
		next[node] = load(s->nodes[node], held[node] + costs.average, set);
	}
	return nullptr;
}

// To bound its fuel, a rebalance compares so many shards for a move, and gives up after so many nodes without one.
constexpr u32 max_tries = 256, max_stuck = 8;

// Moves shards from the node that is loaded most to the one that is loaded least.
// The host balances standbys, unless this calls drover_move_standby or drover_keep_standbys.
// To remember something, call drover_remember: the next call finds it in s->memo.
static const char *strategy_rebalance(const drover_snapshot *s, drover_plan *plan) {
	Settings set;
	if (const char *error = set.read(s->config)) return error;
	if (drover_mixed(s)) {
		plan->reason = "an upgrade is under way";
		return nullptr;
	}
	drover_placement p = drover_place(s);
	const u64 *others = drover_other_shards(s, &p); // they break ties, so that small types spread out
	const drover_costs costs = drover_weigh(s, &p, metric);
	u32 *held = costs.held;
	const std::vector<u32> candidates(s->candidates, s->candidates + s->candidate_count);

	std::vector<std::vector<u32>> movable(s->node_count); // of each node, the lowest last
	for (u32 c : candidates) movable[c].reserve(p.counts[c]);
	for (u32 shard = s->owners.count; shard--;) {
		u32 owner = drover_at(s->owners, shard);
		if (owner != DROVER_NONE && drover_movable(&p, shard)) movable[owner].push_back(shard);
	}

	for (u32 stuck = 0; stuck < max_stuck && plan->count < set.max_moves;) {
		u32 from = 0, to = 0;
		u64 most = 0, least = ~u64{0};
		for (u32 c : candidates) {
			if (costs.unknown[c]) continue;
			u64 now = load(s->nodes[c], held[c], set), then = load(s->nodes[c], held[c] + costs.average, set);
			if (now > most && !movable[c].empty()) from = c, most = now;
			if (then < least || (then == least && others[c] < others[to])) to = c, least = then;
		}
		if (!most || load(s->nodes[to], held[to] + 1, set) >= most) break; // no shard would be better off

		// Choose the shard that leaves the higher of the two loads lowest.
		std::vector<u32> &shards = movable[from];
		auto best = shards.end();
		u64 lowest = ~u64{0};
		u32 tries = *metric ? max_tries : 1;
		for (auto shard = shards.end(); shard != shards.begin() && tries--;) {
			u32 cost = drover_cost(&costs, *--shard);
			u64 there = load(s->nodes[to], held[to] + cost + drover_margin(&costs, from), set);
			u64 higher = std::max(there, load(s->nodes[from], held[from] - cost, set));
			// An almost idle shard stays, unless it would be better off even if it were alone here.
			if (10 * cost < costs.average && there >= load(s->nodes[from], cost, set)) continue;
			if (there < most && higher < lowest) best = shard, lowest = higher;
		}
		if (best == shards.end()) { // its shards are too large, so try the next node
			shards.clear(), stuck++;
			continue;
		}
		if (!drover_move(plan, *best, to, nullptr)) break; // the host takes no more
		held[from] -= drover_cost(&costs, *best), held[to] += drover_cost(&costs, *best);
		shards.erase(best);
	}
	return nullptr;
}
