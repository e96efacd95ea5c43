// What the SDK reads and derives, as a goal: see sdk_goal_test.go.
#define DROVER_GOAL
#include "drover.h"

static const drover_config_key keys[] = {
	{"i", "int", 0, (u64)-3, 0}, {"f", "float", 0, 0, "-1.1"}, {"l", "list", 0, 0, "a,b"}, {"t", "table", 0, 0, 0}};
static const drover_description strategy_description = {"probe", "1", 0, keys, 4};

static const char *strategy_configure(drover_value config) { return (void)config, "unused"; }
static const char *strategy_allocate(const drover_snapshot *s, u32 *homes) { return (void)s, (void)homes, "unused"; }
static const char *strategy_rebalance(const drover_snapshot *s, drover_plan *p) { return (void)s, (void)p, "unused"; }

static u64 load(const drover_node *node, u32 shards, const void *cap) {
	return shards * (u64)1000 / (node->weight + 1) + ((u64)(shards > *(const u64 *)cap) << 60);
}

#define TRY(call) for (const char *error = call; error;) return error

static const char *strategy_goal(const drover_snapshot *s, drover_goal *goal) {
	drover_placement p = drover_place(s);
	long long i;
	double f;
	u64 share, limit, cap = s->seed % 50;
	drover_list list, names;
	drover_value table;
	TRY(drover_config_int(s->config, "i", -3, &i));
	TRY(drover_config_float(s->config, "f", -1.1, &f));
	TRY(drover_config_share(s->config, "s", 7, &share));
	TRY(drover_config_move_limit(s->config, p.homed, 3, &limit));
	TRY(drover_config_texts(s->config, "l", "a,b", &list));
	TRY(drover_config_table(s->config, "t", &table));
	TRY(drover_config_keys(table, &names));
	for (u32 k = 0; k < list.count; k++) drover_violation(goal, drover_copy(list.at[k]));
	for (u32 k = 0; k < names.count; k++) {
		drover_text text;
		TRY(drover_config_text(table, drover_copy(names.at[k]), "", &text));
		drover_violation(goal, drover_copy(text));
	}
	const char *measures[] = {0, "shards", "traffic", "bytes", "none"};
	const u64 *others = drover_other_shards(s, &p);
	u64 *costs = drover_alloc(s->owners.count * sizeof *costs);
	u32 *fixed = drover_alloc(s->owners.count * sizeof *fixed);
	for (u32 shard = 0; shard < s->owners.count; shard++) {
		costs[shard] = share + limit + others[shard % s->node_count];
		if (shard % 2) fixed[goal->fixed_count++] = shard;
		else drover_misplaced(goal, &p, shard, "é");
	}
	drover_column metric = drover_shard_metric(s, "größe");
	for (u32 shard = 0; shard < s->owners.count; shard++) {
		costs[shard] += drover_node_metric(&s->nodes[shard % s->node_count], "größe");
		if (metric.at) costs[shard] += drover_at(metric, shard);
	}
	goal->metric = metric.at ? "größe" : 0;
	goal->measure = measures[s->seed % 5], goal->costs = costs, goal->fixed = fixed, goal->above = (u64)i;
	__builtin_memcpy(&goal->below, &f, sizeof f);
	goal->hashed = s->seed & 1, goal->own_standbys = s->seed & 2, goal->shares = drover_shares(s, load, &cap);
	return 0;
}
