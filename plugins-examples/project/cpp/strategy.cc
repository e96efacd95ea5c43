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
	goal->measure = "shards";
	goal->shares = drover_shares(s, load_of, &set);
	return nullptr;
}

// Finds a home for each of some shards.
static const char *strategy_allocate(const drover_snapshot *s, u32 *homes) {
	Settings set;
	if (const char *error = set.read(s->config)) return error;
	drover_placement p = drover_place(s);
	const u64 *others = drover_other_shards(s, &p); // they break ties, so that small types spread out
	const std::vector<u32> candidates(s->candidates, s->candidates + s->candidate_count);

	std::vector<u64> next(s->node_count); // how loaded each candidate would be with one shard more
	for (u32 c : candidates) next[c] = load(s->nodes[c], p.counts[c] + 1, set);
	auto lighter = [&](u32 a, u32 b) { return next[a] != next[b] ? next[a] < next[b] : others[a] < others[b]; };

	for (u32 i = 0; i < s->shards.count; i++) {
		// A shard that is pinned, or waits for a node that is away, is not ours to place.
		u32 node = drover_kept(&p, drover_at(s->shards, i));
		if (node == DROVER_FREE)
			node = candidates.empty() ? DROVER_NONE : *std::min_element(candidates.begin(), candidates.end(), lighter);
		homes[i] = node;
		if (node != DROVER_NONE) next[node] = load(s->nodes[node], ++p.counts[node] + 1, set);
	}
	return nullptr;
}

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
	const std::vector<u32> candidates(s->candidates, s->candidates + s->candidate_count);

	std::vector<std::vector<u32>> movable(s->node_count); // of each node, the lowest last
	for (u32 shard = s->owners.count; shard--;) {
		u32 owner = drover_at(s->owners, shard);
		if (owner != DROVER_NONE && drover_movable(&p, shard)) movable[owner].push_back(shard);
	}

	while (plan->count < set.max_moves) {
		u32 from = 0, to = 0;
		u64 most = 0, least = ~u64{0};
		for (u32 c : candidates) {
			u64 now = load(s->nodes[c], p.counts[c], set), then = load(s->nodes[c], p.counts[c] + 1, set);
			if (now > most && !movable[c].empty()) from = c, most = now;
			if (then < least || (then == least && others[c] < others[to])) to = c, least = then;
		}
		if (least >= most) break;                                         // no shard would be better off
		if (!drover_move(plan, movable[from].back(), to, nullptr)) break; // the host takes no more
		movable[from].pop_back();
		p.counts[from]--, p.counts[to]++;
	}
	return nullptr;
}
