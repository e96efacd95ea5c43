// zone-spread: shards are even over the zones first, and over the nodes of a zone then. A zone that fails takes no more than its share with it.
#define DROVER_IGNORES_CAPACITY
#define DROVER_GOAL
#define DROVER_READS "nodes.zone", "nodes.load.shards"
#include "drover.h"

enum { DEFAULT_MAX_MOVES = 3 };

static const drover_config_key keys[] = {{"max_moves", "uint", "most moves of one rebalance; 0 moves nothing", DEFAULT_MAX_MOVES, 0}};
static const drover_description strategy_description = {"zone-spread", "1", "Even over the zones first, then over the nodes of each.", keys, 1};

static const char *strategy_configure(drover_value config) {
	u64 max_moves;
	return drover_config_uint(config, "max_moves", DEFAULT_MAX_MOVES, &max_moves);
}

// Zones by number: the zone of a node is that of the first node with the same. Candidates alone count.
// order lists them by their shards of other types, which break ties, so that small types spread out.
typedef struct { u32 *of_node, *shards, *order, *least; } zones; // least is scratch space for widest_gap

static zones count(const drover_snapshot *s, const drover_placement *p) {
	u32 size = s->node_count * sizeof(u32);
	zones z = {drover_alloc(size), drover_alloc(size), drover_alloc(size), drover_alloc(size)};
	const u64 *others = drover_other_shards(s, p);
	for (u32 i = 0; i < s->candidate_count; i++) {
		u32 c = s->candidates[i], at = i;
		for (; at && others[z.order[at - 1]] > others[c]; at--) z.order[at] = z.order[at - 1];
		z.order[at] = c;
	}
	for (u32 i = 0; i < s->node_count; i++) {
		u32 first = 0;
		while (!drover_same(s->nodes[first].zone, s->nodes[i].zone)) first++;
		z.of_node[i] = first, z.shards[i] = 0;
	}
	for (u32 i = 0; i < s->candidate_count; i++) z.shards[z.of_node[s->candidates[i]]] += p->counts[s->candidates[i]];
	return z;
}

// emptiest gives the candidate with the fewest shards in the zone with the fewest; the first one of several.
static u32 emptiest(const drover_snapshot *s, const drover_placement *p, zones z) {
	u32 best = DROVER_NONE, zone = 0, in_zone = 0, on_node = 0;
	for (const u32 *c = z.order, *end = c + s->candidate_count; c < end; c++) {
		u32 its = z.of_node[*c], more = z.shards[its];
		if (best != DROVER_NONE && (its == zone ? p->counts[*c] >= on_node : more >= in_zone)) continue;
		best = *c, zone = its, in_zone = more, on_node = p->counts[*c];
	}
	return best;
}

static const char *strategy_allocate(const drover_snapshot *s, u32 *homes) {
	drover_placement p = drover_place(s);
	zones z = count(s, &p);
	for (u32 i = 0; i < s->shards.count; i++) {
		u32 shard = drover_at(s->shards, i);
		if ((homes[i] = drover_kept(&p, shard)) == DROVER_FREE) homes[i] = emptiest(s, &p, z);
		if (homes[i] != DROVER_NONE) p.counts[homes[i]]++, z.shards[z.of_node[homes[i]]]++;
	}
	return 0;
}

// widest_gap returns the node with a shard to give that is furthest above the emptiest of its zone, and sets *to to the
// latter. It returns DROVER_NONE if the nodes of each zone are even.
static u32 widest_gap(const drover_snapshot *s, const drover_placement *p, zones z, const u32 *first, u32 *to) {
	u32 from = DROVER_NONE, gap = 1;
	for (u32 i = 0; i < s->node_count; i++) z.least[i] = DROVER_NONE;
	for (u32 i = 0; i < s->candidate_count; i++) {
		u32 c = z.order[i], *least = &z.least[z.of_node[c]];
		if (*least == DROVER_NONE || p->counts[c] < p->counts[*least]) *least = c;
	}
	for (u32 i = 0; i < s->candidate_count; i++) {
		u32 c = s->candidates[i], least = z.least[z.of_node[c]], its = p->counts[c] - p->counts[least];
		if (first[c] != DROVER_NONE && its > gap) from = c, *to = least, gap = its;
	}
	return from;
}

static const char *strategy_rebalance(const drover_snapshot *s, drover_plan *plan) {
	u64 max_moves;
	const char *error = drover_config_uint(s->config, "max_moves", DEFAULT_MAX_MOVES, &max_moves);
	if (error) return error;
	if (!s->candidate_count || drover_mixed(s)) {
		plan->reason = s->candidate_count ? "candidates run different versions" : "no candidates";
		return 0;
	}
	drover_placement p = drover_place(s);
	zones z = count(s, &p);
	// The shards of a node that may move, lowest first: first[node], then next[shard].
	u32 *first = drover_alloc(s->node_count * sizeof(u32)), *next = drover_alloc((u64)s->owners.count * sizeof(u32));
	for (u32 i = 0; i < s->node_count; i++) first[i] = DROVER_NONE;
	for (u32 shard = s->owners.count; shard--;) {
		u32 owner = drover_at(s->owners, shard);
		if (owner != DROVER_NONE && drover_movable(&p, shard)) next[shard] = first[owner], first[owner] = shard;
	}
	while (plan->count < max_moves) {
		u32 to = emptiest(s, &p, z), from = DROVER_NONE;
		// From the fullest node of the fullest zone that has a shard to give; where the zones are even, from the fullest node of the same zone.
		for (u32 i = 0; i < s->candidate_count; i++) {
			u32 c = s->candidates[i];
			int elsewhere = z.shards[z.of_node[c]] >= z.shards[z.of_node[to]] + 2;
			if (first[c] == DROVER_NONE || !elsewhere) continue;
			if (from == DROVER_NONE || z.shards[z.of_node[c]] > z.shards[z.of_node[from]] ||
				(z.of_node[c] == z.of_node[from] && p.counts[c] > p.counts[from])) from = c;
		}
		const char *reason = from == DROVER_NONE ? "evens the nodes of a zone" : "evens the zones";
		if (from == DROVER_NONE) from = widest_gap(s, &p, z, first, &to);
		if (from == DROVER_NONE || !drover_move(plan, first[from], to, reason)) return 0;
		first[from] = next[first[from]];
		p.counts[from]--, z.shards[z.of_node[from]]--;
		p.counts[to]++, z.shards[z.of_node[to]]++;
	}
	return 0;
}

// fill raises the lowest amounts of n members to a common level, at which they add up to total.
static void fill(u64 *amounts, const u32 *members, u32 n, u64 total) {
	u64 level = total, before;
	do {
		u64 rest = total, raised = 0;
		for (u32 i = 0; i < n; i++) {
			if (amounts[members[i]] > level) rest -= amounts[members[i]];
			else raised++;
		}
		before = level, level = raised ? (rest + raised - 1) / raised : level;
	} while (level < before);
	for (u32 i = 0; i < n; i++)
		if (amounts[members[i]] < level) amounts[members[i]] = level;
}

// The shares, in thousandths of a shard, start from the shards that cannot move. Zones fill up evenly, then nodes.
static const char *strategy_goal(const drover_snapshot *s, drover_goal *goal) {
	drover_placement p = drover_place(s);
	zones z = count(s, &p);
	u32 n = s->node_count, *members = drover_alloc(n * sizeof(u32)), *all = drover_alloc(n * sizeof(u32)), used = 0;
	u64 *shares = drover_alloc(2 * n * sizeof(u64)), *of_zone = shares + n, total = 0;
	drover_clear(shares, 2 * n * sizeof(u64));
	for (u32 i = 0; i < s->candidate_count; i++) {
		u32 c = s->candidates[i], k = 0;
		while (k < used && all[k] != z.of_node[c]) k++;
		if (k == used) all[used++] = z.of_node[c];
		shares[c] = 1000 * (u64)p.counts[c], total += shares[c];
	}
	for (u32 shard = 0; shard < s->owners.count; shard++) {
		u32 owner = drover_at(s->owners, shard);
		if (owner != DROVER_NONE && shares[owner] && drover_movable(&p, shard)) shares[owner] -= 1000;
	}
	for (u32 i = 0; i < n; i++) of_zone[z.of_node[i]] += shares[i];
	fill(of_zone, all, used, total);
	for (u32 k = 0; k < used; k++) {
		u32 size = 0;
		for (u32 i = 0; i < s->candidate_count; i++)
			if (z.of_node[s->candidates[i]] == all[k]) members[size++] = s->candidates[i];
		fill(shares, members, size, of_zone[all[k]]);
	}
	goal->measure = "shards", goal->shares = shares;
	return 0;
}
