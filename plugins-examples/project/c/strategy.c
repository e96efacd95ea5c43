// my-strategy is a strategy for Drover: shards live on the nodes that are loaded least, in one zone where the configuration names it.
#define DROVER_GOAL
#include "drover.h"

// What [type.config] of node.toml may hold.
typedef struct { drover_text zone; u64 max_moves; } settings;

static const drover_config_key keys[] = {
	{"zone", "string", "zone to live in as long as it has a node; empty for any", 0, ""},
	{"max_moves", "uint", "most moves of one rebalance; 0 moves nothing", 3, 0},
};
static const drover_description strategy_description = {"my-strategy", "1", "Shards live on the nodes that are loaded least, in one zone if need be.", keys, 2};

static const char *read_settings(drover_value config, settings *set) {
	const char *error = drover_config_text(config, "zone", "", &set->zone);
	return error ? error : drover_config_uint(config, "max_moves", 3, &set->max_moves);
}

// metric is what load counts. Name one that your servers report, such as "tick_us", or a proxy's "sent", and each shard
// counts by that figure: an average one as 100 shards. If it is empty, each counts as one.
static const char metric[] = "";

// load is the rule, and what to edit: how loaded a node is with so many shards. A shard goes where that is least, and moves only to less than it leaves: as long as
// more shards are never less load, moves come to an end.
static u64 load(const drover_node *node, u32 shards, const settings *set) {
	const u64 elsewhere = (u64)1 << 60; // more than any load within the zone
	u64 load = shards * (u64)1000000 / (node->weight ? node->weight : 1);
	return set->zone.len && !drover_same(node->zone, set->zone) ? load + elsewhere : load;
}

// Refuses a bad configuration when the strategy is loaded.
static const char *strategy_configure(drover_value config) {
	settings set;
	return read_settings(config, &set);
}

static u64 load_of(const drover_node *node, u32 shards, const void *set) { return load(node, shards, set); }

// Tells the tests and the cluster which placement load leads to. They cannot see a mistake in load
// itself: check that with a scenario, or add violations that do not call it.
static const char *strategy_goal(const drover_snapshot *s, drover_goal *goal) {
	settings set;
	const char *error = read_settings(s->config, &set);
	if (error) return error;
	goal->measure = "shards", goal->metric = metric;
	goal->shares = drover_shares_by(s, metric, load_of, &set);
	return 0;
}

// Finds a home for each of some shards.
static const char *strategy_allocate(const drover_snapshot *s, u32 *homes) {
	settings set;
	const char *error = read_settings(s->config, &set);
	if (error) return error;
	drover_placement p = drover_place(s);
	const u64 *others = drover_other_shards(s, &p); // they break ties, so that small types spread out
	drover_costs costs = drover_weigh(s, &p, metric);
	u32 *held = costs.held;
	u64 *next = drover_alloc(s->node_count * sizeof(u64)); // how loaded each candidate would be with one shard more
	for (u32 i = 0; i < s->candidate_count; i++) {
		u32 c = s->candidates[i];
		next[c] = load(&s->nodes[c], held[c] + costs.average, &set);
	}
	for (u32 i = 0; i < s->shards.count; i++) {
		u32 node = drover_kept(&p, drover_at(s->shards, i)); // one that is pinned, or waits for a node that is away, is not ours to place
		if (node == DROVER_FREE) {
			u64 least = ~(u64)0;
			node = DROVER_NONE;
			for (u32 k = 0; k < s->candidate_count; k++) {
				u32 c = s->candidates[k];
				if (next[c] < least || (next[c] == least && node != DROVER_NONE && others[c] < others[node]))
					node = c, least = next[c];
			}
		}
		homes[i] = node;
		if (node == DROVER_NONE) continue;
		held[node] += drover_cost(&costs, drover_at(s->shards, i));
		next[node] = load(&s->nodes[node], held[node] + costs.average, &set);
	}
	return 0;
}

// To bound its fuel, a rebalance compares so many shards for a move, and gives up after so many nodes without one.
enum { MAX_TRIES = 256, MAX_STUCK = 8 };

// Moves shards from the node that is loaded most to the one that is loaded least.
// The host balances standbys, unless this calls drover_move_standby or drover_keep_standbys.
// To remember something, call drover_remember: the next call finds it in s->memo.
static const char *strategy_rebalance(const drover_snapshot *s, drover_plan *plan) {
	settings set;
	const char *error = read_settings(s->config, &set);
	if (error) return error;
	if (drover_mixed(s)) {
		plan->reason = "an upgrade is under way";
		return 0;
	}
	drover_placement p = drover_place(s);
	const u64 *others = drover_other_shards(s, &p); // they break ties, so that small types spread out
	drover_costs costs = drover_weigh(s, &p, metric);
	u32 *held = costs.held;
	// The shards of each node that may move, lowest first: first[node], then next[shard].
	u32 *first = drover_alloc(s->node_count * sizeof(u32)), *next = drover_alloc((u64)s->owners.count * sizeof(u32));
	for (u32 i = 0; i < s->node_count; i++) first[i] = DROVER_NONE;
	for (u32 shard = s->owners.count; shard--;) {
		u32 owner = drover_at(s->owners, shard);
		if (owner != DROVER_NONE && drover_movable(&p, shard)) next[shard] = first[owner], first[owner] = shard;
	}
	for (u32 stuck = 0; stuck < MAX_STUCK && plan->count < set.max_moves;) {
		u32 from = 0, to = 0;
		u64 most = 0, least = ~(u64)0;
		for (u32 i = 0; i < s->candidate_count; i++) {
			u32 c = s->candidates[i];
			if (costs.unknown[c]) continue;
			u64 now = load(&s->nodes[c], held[c], &set), then = load(&s->nodes[c], held[c] + costs.average, &set);
			if (now > most && first[c] != DROVER_NONE) from = c, most = now;
			if (then < least || (then == least && others[c] < others[to])) to = c, least = then;
		}
		if (!most || load(&s->nodes[to], held[to] + 1, &set) >= most) break; // no shard would be better off
		// Choose the shard that leaves the higher of the two loads lowest. best is the link to it.
		u32 *best = 0, tries = *metric ? MAX_TRIES : 1;
		u64 lowest = ~(u64)0;
		for (u32 *link = &first[from]; *link != DROVER_NONE && tries--; link = &next[*link]) {
			u32 cost = drover_cost(&costs, *link);
			u64 there = load(&s->nodes[to], held[to] + cost + drover_margin(&costs, from), &set);
			u64 here = load(&s->nodes[from], held[from] - cost, &set), higher = here > there ? here : there;
			// An almost idle shard stays, unless it would be better off even if it were alone here.
			if (10 * cost < costs.average && there >= load(&s->nodes[from], cost, &set)) continue;
			if (there < most && higher < lowest) best = link, lowest = higher;
		}
		if (!best) { // its shards are too large, so try the next node
			first[from] = DROVER_NONE, stuck++;
			continue;
		}
		if (!drover_move(plan, *best, to, 0)) break; // the host takes no more
		held[from] -= drover_cost(&costs, *best), held[to] += drover_cost(&costs, *best);
		*best = next[*best];
	}
	return 0;
}
