// my-strategy is a placement strategy for Drover. Each node has a pseudo-random score for each shard, and the highest
// one wins (rendezvous hashing). See docs/strategies/c.md in Drover's manual.
#define DROVER_GOAL
#define DROVER_IGNORES_CAPACITY
#include "drover.h"

enum { MAX_SCORES = 200000 }; // bounds the fuel of a rebalance

static const drover_config_key keys[] = {{"max_moves", "uint", "most moves of one rebalance", DROVER_UNKNOWN, 0}};
static const drover_description strategy_description = {"my-strategy", "1", "", keys, 1};

// Returns the FNV-1a hash of each candidate's name.
static const u64 *hash_names(const drover_snapshot *s) {
	u64 *hashes = drover_alloc(s->candidate_count * sizeof(u64));
	for (u32 i = 0; i < s->candidate_count; i++) {
		drover_text name = s->nodes[s->candidates[i]].name;
		hashes[i] = 0xcbf29ce484222325;
		for (u32 k = 0; k < name.len; k++) hashes[i] = (hashes[i] ^ name.at[k]) * 0x100000001b3;
	}
	return hashes;
}

// owner is the rule, and what to edit. It returns the node for a shard.
static u32 owner(const drover_snapshot *s, const u64 *hashes, u32 shard) {
	u32 best = DROVER_NONE;
	u64 highest = 0;
	for (u32 i = 0; i < s->candidate_count; i++) {
		u64 score = (hashes[i] ^ shard * 0x9e3779b97f4a7c15) * 0xff51afd7ed558ccd;
		score = (score ^ score >> 32) * 0xc4ceb9fe1a85ec53;
		if (score >= highest) best = s->candidates[i], highest = score;
	}
	return best;
}

// Refuses a bad configuration when the strategy is loaded.
static const char *strategy_configure(drover_value config) {
	u64 most;
	return drover_config_move_limit(config, 0, DROVER_UNKNOWN, &most);
}

// Tells the tests what to expect: a hash, in which a join or a departure moves only that node's shards.
static const char *strategy_goal(const drover_snapshot *s, drover_goal *goal) {
	goal->measure = "shards", goal->hashed = 1, goal->moves_percent = 100;
	return 0;
}

// Finds an owner for each of some shards.
static const char *strategy_allocate(const drover_snapshot *s, u32 *homes) {
	drover_placement p = drover_place(s);
	const u64 *hashes = hash_names(s);
	for (u32 i = 0; i < s->shards.count; i++) {
		u32 shard = drover_at(s->shards, i), kept = drover_kept(&p, shard); // pinned, or waiting for its node
		homes[i] = kept == DROVER_FREE ? owner(s, hashes, shard) : kept;
	}
	return 0;
}

// Moves the shards that are elsewhere. In a large cluster, the seed says which ones a call examines.
static const char *strategy_rebalance(const drover_snapshot *s, drover_plan *plan) {
	drover_placement p = drover_place(s);
	u64 most, count = s->owners.count;
	const char *error = drover_config_move_limit(s->config, p.homed, DROVER_UNKNOWN, &most);
	if (error || !s->candidate_count || drover_mixed(s)) return error;
	const u64 *hashes = hash_names(s);
	for (u32 i = 0; i < count && i < MAX_SCORES / s->candidate_count && plan->count < most; i++) {
		u32 shard = (u32)((s->seed % count + i) % count);
		u32 from = drover_at(s->owners, shard), to = owner(s, hashes, shard);
		if (from != DROVER_NONE && from != to && drover_movable(&p, shard)) drover_move(plan, shard, to, 0);
	}
	return 0;
}
