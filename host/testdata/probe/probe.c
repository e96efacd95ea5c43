// What the SDK says of a snapshot, as moves: see sdk_probe_test.go.
#define DROVER_IGNORES_CAPACITY
#include "drover.h"

static const drover_config_key keys[] = {{.key = "u", .type = "uint"}, {.key = "b", .type = "bool"}, {.key = "größe", .type = "string"}};
static const drover_description strategy_description = {"probe", "1", 0, keys, 3};

static const char *strategy_configure(drover_value config) {
	(void)config;
	return drover_say("éééééééééééééééééééééééééééééééééééééééé", "éééééééééééééééééééééééééééééééééééééééé", "éééééééééééééééééééééééééééééééééééééééé");
}

static const char *strategy_allocate(const drover_snapshot *s, u32 *homes) {
	for (u32 i = 0; i < s->shards.count; i++) homes[i] = drover_at(s->shards, i);
	for (u32 i = 0; i < s->shards.count && s->standby2.count; i++)
		drover_place_standbys(s, i, drover_at(s->standby, i), drover_at(s->standby2, i));
	if (drover_place_standbys(s, s->shards.count, 0, 0)) return "a shard that is not there";
	return 0;
}

static const char *strategy_rebalance(const drover_snapshot *s, drover_plan *plan) {
	drover_remember(plan, s->memo.at, s->memo.len);
	if (s->stoppable) drover_remember(plan, &s->max_shards, 8);
	u64 u;
	int b;
	drover_text text;
	const char *error = drover_config_uint(s->config, "u", 7, &u);
	if (!error) error = drover_config_bool(s->config, "b", 1, &b);
	if (!error) error = drover_config_text(s->config, "größe", "default", &text);
	if (error) return error;
	char *reason = drover_alloc((u64)text.len + 1);
	for (u32 i = 0; i < text.len; i++) reason[i] = (char)text.at[i];
	reason[text.len] = 0;
	plan->reason = reason;
	drover_move(plan, (u32)(u >> 32), (u32)u >> 1, reason);
	drover_move(plan, (u32)u & 1, (u32)b, 0);
	drover_placement p = drover_place(s);
	drover_move(plan, 0, p.homed, 0);
	for (u32 i = 0; i < s->node_count; i++) drover_move(plan, i, p.counts[i], 0);
	for (u32 i = 0; i < s->node_count; i++) {
		u64 all = s->nodes[i].load.shards;
		drover_move(plan, all == DROVER_UNKNOWN ? 5 : (u32)all, all != DROVER_UNKNOWN, 0);
		drover_move(plan, (u32)s->nodes[i].load.bytes, 0, 0);
	}
	for (u32 i = 0; i < s->load.read.count; i++)
		drover_move(plan, drover_at(s->load.read, i), drover_at(s->load.write, i), 0);
	for (u32 i = 0; i < s->owners.count; i++) {
		u32 kept = drover_kept(&p, i);
		drover_move(plan, (u32)drover_movable(&p, i), kept == DROVER_FREE ? 99999 : kept, 0);
	}
	if (s->standby.count) drover_keep_standbys(plan);
	if (!s->standby2.count) return 0;
	for (u32 i = 0; i < s->joining_count; i++) drover_move_standby(plan, s->joining[i].shard, s->joining[i].node, 0);
	for (const drover_node *n = s->nodes; n < s->nodes + s->node_count; n++) {
		drover_move_standby(plan, (u32)n->load.rate_fast, (u32)n->load.rate_slow >> 1, (u32)n->load.work >> 1);
		drover_move_standby(plan, (u32)n->load.other_rate, (u32)n->load.other_bytes >> 1, (u32)n->load.other_work >> 1);
		drover_move_standby(plan, (u32)n->load.busy, (u32)n->load.handled >> 1, (u32)n->load.service_time >> 1);
		drover_move_standby(plan, (u32)n->load.delay, (u32)n->load.failures >> 1, 0);
	}
	for (u32 i = 0; i < s->owners.count; i++) {
		drover_move_standby(plan, drover_at(s->standby2, i), drover_at(s->load.age, i), drover_at(s->load.work, i));
		drover_move_standby(plan, i, drover_at(s->load.rate_fast, i), drover_at(s->load.rate_slow, i));
	}
	return 0;
}
