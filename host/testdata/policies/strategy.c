// The policies of internal/testkit/policies, in C and C++.
#include "policy.h"

static u64 one(const drover_node *n) { return 1; }
static u64 memory(const drover_node *n) { return drover_has_role(n, "himem") ? 2 * n->weight : n->weight; }
static u64 players(const drover_node *n) { return 120 * n->weight; }
static u64 many(const drover_node *n) { return 400 * n->weight; }
static u64 slots(const drover_node *n) { return drover_has_role(n, "spot") ? 1 << 20 : n->weight / 5; }
static u64 disk(const drover_node *n) { return 1ull << 38; }
static u64 messages(const drover_node *n) { return 5000; }
static int on_demand(const drover_node *n) { return !drover_has_role(n, "spot"); }
static int is_canary(const drover_node *n) { return drover_has_role(n, "canary"); }
static int has_gpu(const drover_node *n) { return !drover_has_role(n, "no-gpu"); }
static int in_z1(const drover_node *n) { return drover_is(n->zone, "z1"); }
static int lowest(u32 shard) { return shard < 3; }
static int eighth(u32 shard) { return shard % 8 == 7; }
static int fourth(u32 shard) { return shard % 4 == 0; }
static int zeroth(u32 shard) { return shard % 8 == 0; }
static u32 triple(u32 shard) { return shard / 3; }

static int in_eu(const drover_node *node) {
	drover_text tag;
	return drover_tag(node, "region", &tag) && drover_is(tag, "eu");
}

static u64 gpus(const drover_node *node) {
	drover_text tag;
	u64 n = 0;
	if (!drover_tag(node, "gpus", &tag)) return 0;
	for (u32 i = 0; i < tag.len; i++) n = 10 * n + tag.at[i] - '0';
	return n;
}

static u64 to_standby(const drover_snapshot *s, u32 shard, u32 to) {
	return s->standby.at && drover_at(s->standby, shard) == to ? 1 : 10;
}

static u64 across(const drover_snapshot *s, u32 shard, u32 to) {
	return 1 + (drover_at(s->owners, shard) + to) % 2 * 3;
}

static u64 size(const drover_snapshot *s, u32 shard, u32 to) {
	u64 bytes = s->load.bytes.at ? drover_wide(s->load.bytes, shard) : DROVER_UNKNOWN;
	return (1 << 20) + (bytes == DROVER_UNKNOWN ? 0 : bytes);
}

static void strategy_policy(drover_policy *p) {
	p->name = "policies", p->tolerance = drover_setting_uint(p, "tolerance", 0, "in percent");
	u64 percent = drover_setting_uint(p, "percent", 5, "of the canaries");
	drover_text name = drover_setting_text(p, "policy", "", "its name");
	drover_balance *b = p->balance;
	drover_limit *l = p->limit;
	if (drover_is(name, "even")) b[0] = (drover_balance){DROVER_OF_SHARDS, one}, p->budget = 10;
	if (drover_is(name, "rooms")) b[0].of = "tick_us", l[0] = (drover_limit){"players", players, 0, "seats"};
	if (drover_is(name, "two")) b[0].of = "cpu_us", b[1] = (drover_balance){"heap_kb", memory};
	if (drover_is(name, "lease")) b[0].of = DROVER_OF_TRAFFIC, p->price = to_standby;
	if (drover_is(name, "slicer")) b[0].of = "tick_us", p->price = size, p->budget = 1 << 30;
	if (drover_is(name, "spot")) p->prefer[0].nodes = on_demand, l[0] = (drover_limit){DROVER_OF_SHARDS, slots};
	if (drover_is(name, "canary")) p->share[0] = (drover_share){percent, is_canary};
	if (drover_is(name, "apart")) {
		b[0].of = DROVER_OF_TRAFFIC, l[0] = (drover_limit){DROVER_OF_SHARDS, one, lowest};
		p->prefer[0] = (drover_rule){in_z1, eighth, "near"};
	}
	if (drover_is(name, "gpu")) p->require[0] = (drover_rule){has_gpu, fourth, "gpu"};
	if (drover_is(name, "both") || drover_is(name, "four")) b[0].of = DROVER_OF_TRAFFIC, b[1].of = DROVER_OF_BYTES;
	if (drover_is(name, "four")) b[2].of = "cpu_us", b[3].of = "heap_kb", l[0] = (drover_limit){DROVER_OF_SHARDS, many};
	if (drover_is(name, "metric")) b[0].of = "tick_us";
	if (drover_is(name, "mixed")) {
		b[0].of = DROVER_OF_TRAFFIC, b[1].of = DROVER_OF_BYTES;
		p->require[0].nodes = has_gpu, p->prefer[0].nodes = in_z1, p->share[0] = (drover_share){percent, on_demand};
		l[0] = (drover_limit){"players", memory, fourth}, l[1] = (drover_limit){DROVER_OF_SHARDS, slots};
		l[2] = (drover_limit){DROVER_OF_TRAFFIC, messages};
	}
	if (drover_is(name, "tagged")) {
		p->require[0] = (drover_rule){in_eu, lowest}, b[0] = (drover_balance){DROVER_OF_SHARDS, gpus};
	}
	if (drover_is(name, "video")) b[0] = (drover_balance){"cpu_us", gpus}, b[1].of = "heap_kb";
	if (drover_is(name, "retire")) p->prefer[0].nodes = on_demand, p->price = across, p->budget = 10;
	if (drover_is(name, "hard")) b[0].of = "tick_us", l[0] = (drover_limit){"players", players, 0, "seats", 1};
	if (drover_is(name, "zones")) p->spread[0] = (drover_spread){triple, drover_zone};
	if (drover_is(name, "spread")) {
		p->spread[0] = (drover_spread){triple, drover_zone, 0, "zones"}, p->spread[1].shards = zeroth;
	}
	if (drover_is(name, "misspelt")) b[0].of = "#requests";
	if (drover_is(name, "tiers")) {
		p->require[0].nodes = has_gpu, p->prefer[0].nodes = on_demand, p->prefer[1].nodes = in_z1;
		l[0] = (drover_limit){DROVER_OF_BYTES, disk}, l[1] = (drover_limit){DROVER_OF_TRAFFIC, messages};
	}
}
