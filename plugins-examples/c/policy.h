// policy.h: derives a strategy and its goal from a policy, in C and C++. See docs/strategies/policies.md.
//
// Include it instead of drover.h, once, and define strategy_policy. It makes the same decisions as the Go package
// pluginapi/policy, which explains the search. Names that begin with dp_ are private.
#ifndef DROVER_POLICY
#define DROVER_POLICY
#define DROVER_GOAL
#include "drover.h"

#ifdef __cplusplus
extern "C" {
#endif

// The loads that every type has. A text without # names a metric.
#define DROVER_OF_SHARDS "#shards"
#define DROVER_OF_TRAFFIC "#traffic" // messages a second
#define DROVER_OF_BYTES "#bytes"     // of state

enum { DROVER_MAX_RULES = 14 };

// A load to even out. The capacity is in any unit, and by default the node's weight.
typedef struct { const char *of; u64 (*capacity)(const drover_node *node); } drover_balance;
// The most of a load that a node may hold. If shards is set, only those count.
typedef struct { const char *of; u64 (*most)(const drover_node *node); int (*shards)(u32 shard); } drover_limit;
// The nodes for some shards, or by default for all.
typedef struct { int (*nodes)(const drover_node *node); int (*shards)(u32 shard); } drover_rule;
// A fixed percentage of each load for some nodes together. The other nodes divide the rest.
typedef struct { u64 percent; int (*nodes)(const drover_node *node); } drover_share;

// Every field may stay 0. require outranks limit, which outranks prefer, which outranks balance.
typedef struct {
	const char *name;
	drover_rule require[DROVER_MAX_RULES]; // binds the owners that the policy chooses, but no standby or failover
	drover_limit limit[DROVER_MAX_LOADS];     // the most important first
	drover_rule prefer[DROVER_MAX_RULES];     // the most important first
	drover_balance balance[DROVER_MAX_LOADS]; // by default, the shards
	drover_share share[DROVER_MAX_LOADS];
	u64 (*price)(const drover_snapshot *s, u32 shard, u32 to); // of a move; by default 1
	u64 budget;                                                // for the moves of one rebalance; 0 is unlimited
	u64 tolerance; // the percentage by which measured loads may differ; by default 6, at most 50

	drover_value dp_config;
	drover_config_key *dp_keys;
	u32 dp_key_count;
	const char *dp_error;
} drover_policy;

// strategy_policy fills in the policy. It runs at the start of every call.
static void strategy_policy(drover_policy *p);

// ---- Configuration

static void dp_note(drover_policy *p, drover_config_key key, const char *error) {
	if (error && !p->dp_error) p->dp_error = drover_copy((drover_text){(const u8 *)error, drover_len(error)});
	drover_config_key *keys = drover_alloc((p->dp_key_count + 1) * sizeof key);
	for (u32 i = 0; i < p->dp_key_count; i++) {
		keys[i] = p->dp_keys[i];
		if (drover_is((drover_text){(const u8 *)key.key, drover_len(key.key)}, keys[i].key)) return;
	}
	keys[p->dp_key_count++] = key, p->dp_keys = keys;
}

// drover_setting_text returns a text of [type.config], or def. The key appears in the strategy's description, and a
// value of the wrong kind is refused when the strategy is loaded.
DROVER_API drover_text drover_setting_text(drover_policy *p, const char *key, const char *def, const char *help) {
	drover_text value;
	dp_note(p, (drover_config_key){key, "string", help, 0, def}, drover_config_text(p->dp_config, key, def, &value));
	return value;
}

// drover_setting_uint does the same for a whole number.
DROVER_API u64 drover_setting_uint(drover_policy *p, const char *key, u64 def, const char *help) {
	u64 value;
	dp_note(p, (drover_config_key){key, "uint", help, def, 0}, drover_config_uint(p->dp_config, key, def, &value));
	return value;
}

#define DP_MIN(a, b) ((a) < (b) ? (a) : (b))
#define DP_MAX(a, b) ((a) > (b) ? (a) : (b))
#define DP_EACH(i, n) for (u32 i = 0; i < (n); i++)
#define DP_CANDIDATES(n) for (u32 k = 0, n; k < t->s->candidate_count && (n = t->s->candidates[k], 1); k++)
#define DP_ZEROS(type, n) ((type *)dp_zeros(sizeof(type) * (u64)(n)))

static void *dp_zeros(u64 size) { return __builtin_memset((u8 *)drover_alloc(size), 0, (u32)size); }

typedef enum { DP_METRIC, DP_SHARDS, DP_TRAFFIC, DP_BYTES } dp_kind;

static dp_kind dp_kind_of(const char *name) {
	drover_text text = {(const u8 *)name, drover_len(name)};
	return drover_is(text, DROVER_OF_SHARDS) ? DP_SHARDS : drover_is(text, DROVER_OF_TRAFFIC) ? DP_TRAFFIC
		: drover_is(text, DROVER_OF_BYTES) ? DP_BYTES : DP_METRIC;
}

static int dp_is_misspelt(const char *name) { return name && *name == '#' && dp_kind_of(name) == DP_METRIC; }

// dp_read returns what is wrong with the policy under a configuration, or 0.
static const char *dp_read(drover_policy *p, drover_value config) {
	p->dp_config = config;
	const char *moves = "most moves of one rebalance; 0 moves nothing; not set: as many as the host takes";
	const char *part = "most moves of one rebalance as a share of all shards with a home, from 0 to 1; one move is "
		"always allowed";
	dp_note(p, (drover_config_key){"max_moves", "uint", moves, DROVER_UNKNOWN, 0}, 0);
	dp_note(p, (drover_config_key){"max_moves_share", "float", part, 0, "1"}, 0);
	strategy_policy(p);
	u64 percent = 0;
	int incomplete = 0, misspelt = 0;
	DP_EACH(i, DROVER_MAX_LOADS) {
		const drover_balance *b = &p->balance[i];
		const drover_limit *l = &p->limit[i];
		incomplete |= b->of ? !*b->of : b->capacity != 0;
		incomplete |= l->of ? !*l->of || !l->most : l->most || l->shards;
		incomplete |= p->share[i].percent && !p->share[i].nodes;
		misspelt |= dp_is_misspelt(b->of) || dp_is_misspelt(l->of);
		percent += DP_MIN(p->share[i].percent, 101);
	}
	DP_EACH(i, DROVER_MAX_RULES) {
		incomplete |= (p->require[i].shards && !p->require[i].nodes) || (p->prefer[i].shards && !p->prefer[i].nodes);
	}
	if (p->dp_error) return p->dp_error;
	if (incomplete) return "policy: a load needs a name, a limit a name and a maximum, and a rule or share its nodes";
	if (misspelt) return "policy: want the constant for shards, traffic or bytes, or a metric's name without #";
	if (percent > 100) return "policy: the shares add up to more than 100 percent";
	return p->tolerance > 50 ? "policy: want a tolerance of at most 50 percent" : 0;
}

static u64 dp_capacity(const drover_balance *b, const drover_node *node) {
	return b->capacity ? b->capacity(node) : DP_MAX(node->weight, 1);
}

static drover_description drover_describe_policy(int *ignores_capacity) {
	drover_policy *p = DP_ZEROS(drover_policy, 1);
	dp_read(p, p->dp_config);
	drover_node *nodes = DP_ZEROS(drover_node, 2);
	nodes[0].weight = 100, nodes[1].weight = 1000;
	int loads = 0, weighted = 0;
	for (const drover_balance *b = p->balance; b < p->balance + DROVER_MAX_LOADS; b++)
		if (b->of) loads++, weighted |= dp_capacity(b, &nodes[0]) != dp_capacity(b, &nodes[1]);
	*ignores_capacity = loads && !weighted;
	return (drover_description){p->name && *p->name ? p->name : "policy", "1", "", p->dp_keys, p->dp_key_count};
}

static const char *strategy_configure(drover_value config) {
	u64 most;
	const char *error = dp_read(DP_ZEROS(drover_policy, 1), config);
	return error ? error : drover_config_move_limit(config, 0, DROVER_UNKNOWN, &most);
}

// ---- The snapshot in the terms of the policy (state.go)

typedef __INT64_TYPE__ dp_int;
enum { DP_IDLE_PART = 64, DP_QUIET_TRAFFIC = 100000, DP_QUIET_KIB = 64 << 10, DP_DETAILED = 16384 };
enum { DP_BASE_STEPS = 40000, DP_STEPS_PER_NODE = 40, DP_ENOUGH_SHARDS = 32, DP_MOST_SHARDS = 512 };
enum { DP_MOST_SIZES = 16, DP_MOST_GIVERS = 16 };
enum { DP_IDLE_PART_PER_NODE = 8, DP_RIVAL_SOURCES = 7, DP_RIVAL_SHARDS = 8, DP_RIVAL_TARGETS = 16, DP_FIT_PASSES = 4 };
enum { DP_SIZES_PER_STEP = 8 };
static const u64 DP_MOST_PRICE = 1ull << 50;
static const u32 DP_NO_SHARE = 1, DP_OVER_LIMIT = 1u << 15, DP_UNMEASURED = 1u << 16, DP_REQUIRED = 1u << 17;
static const u32 DP_CLOSED = 1u << 31;
static const double DP_ROUNDING = 1e-9, DP_TIE_BREAK = 1e-6;

typedef struct {
	const char *name;
	dp_kind kind;
	int measured, guessed, marginal, (*only)(u32);
	u32 *values, bit, peers;
	dp_int mean, total, ignored, *used, *most;
	double *share, idle, pad, whole, zero_pad;
	int *zeros;
} dp_column;

typedef struct { dp_int free; double fill, divisor; } dp_headroom;
typedef struct { u32 breach; double load; u64 others; } dp_cost;

typedef struct {
	double level[DROVER_MAX_LOADS], share[DROVER_MAX_LOADS];
	u64 others;
	u32 fails, lacks, node;
	dp_cost priority;
} dp_entry;

typedef struct {
	drover_policy policy;
	const drover_snapshot *s;
	drover_placement p;
	dp_column loads[DROVER_MAX_LOADS], limits[DROVER_MAX_LOADS];
	u32 load_count, limit_count, nodes, shards, *at, *fails, common, *special, *kinds, kind_count;
	u32 *tiers, tier_count, *tier, *lacks, lacked;
	u8 *unknown;
	int measured, has_require;

	dp_entry *tree;
	dp_headroom *headroom;
	u32 half, *leaf, *first, *next, *broken, rules, has, worst, peers, best, turn, givers[DP_MOST_GIVERS], giver_count;
	u64 affordable;
	const u64 *others;
	int steps, allocating, skipped;
	double part[DROVER_MAX_LOADS], below, fair;
	dp_int amount[DROVER_MAX_LOADS];
	dp_cost least, *need;
} dp_state;

static dp_int dp_of(const dp_column *c, u32 shard) {
	return !c->values || c->values[shard] == DROVER_NONE ? c->mean : c->values[shard];
}

static u32 dp_rules(const dp_state *t, u32 shard) { return t->common | (t->special ? t->special[shard] : 0); }

static void dp_read_values(dp_state *t, dp_column *c, int (*only)(u32)) {
	const drover_snapshot *s = t->s;
	drover_column from = {0, 0, 4};
	if (c->kind == DP_TRAFFIC) from = s->load.rate_slow;
	if (c->kind == DP_BYTES) from = s->load.bytes;
	if (c->kind == DP_METRIC) from = drover_shard_metric(s, c->name);
	if (c->kind == DP_METRIC && !from.at) DP_EACH(n, t->nodes) {
		t->unknown[n] |= s->nodes[n].load.shards != DROVER_UNKNOWN && s->nodes[n].load.rate == DROVER_UNKNOWN;
	}
	if (!from.at && !only) return;
	u32 *values = c->values = DP_ZEROS(u32, t->shards), shards = t->shards;
	if (!from.at) DP_EACH(shard, shards) values[shard] = (u32)c->mean;
	else if (c->kind != DP_BYTES) __builtin_memcpy(values, from.at, shards * sizeof(u32));
	else DP_EACH(shard, shards) {
		u64 bytes = drover_wide(from, shard);
		values[shard] = bytes == DROVER_UNKNOWN ? DROVER_NONE : (u32)(DP_MIN(bytes, 1ull << 41) >> 10);
	}
	if (only) DP_EACH(shard, shards) if (!only(shard)) values[shard] = 0, c->ignored++;
}

static void dp_read_column(dp_state *t, dp_column *c, const char *name, int (*only)(u32)) {
	c->kind = dp_kind_of(name), c->name = name, c->mean = c->kind == DP_SHARDS, c->only = only;
	dp_read_values(t, c, only);
	u32 nodes = t->nodes, count = c->values ? t->shards : 0;
	dp_int *used = c->used = DP_ZEROS(dp_int, nodes + 1), *missing = DP_ZEROS(dp_int, nodes + 1), known = count;
	DP_EACH(shard, count) {
		u32 n = DP_MIN(t->at[shard], nodes), value = c->values[shard];
		if (value != DROVER_NONE) used[n] += value;
		else missing[n]++;
	}
	DP_EACH(n, nodes + 1) c->total += used[n], known -= missing[n];
	c->measured = c->kind != DP_SHARDS && c->total > 0;
	if (known > c->ignored) c->mean = c->total / (known - c->ignored);
	else if (count) c->mean = c->guessed = 1;
	c->total += c->mean * (t->shards - known);
	DP_EACH(n, nodes) {
		t->unknown[n] |= missing[n] > 0;
		used[n] += c->mean * (c->values ? missing[n] : t->p.counts[n]);
	}
}

enum { DP_POOLS = DROVER_MAX_LOADS + 1 };
typedef struct { double capacity[DP_POOLS], sum; u64 percent[DP_POOLS], total; } dp_pools;

static const double *dp_most_parts(const dp_state *t) {
	double *most = DP_ZEROS(double, t->nodes);
	DP_EACH(n, t->nodes) most[n] = 1;
	dp_int asked = 0;
	DP_EACH(i, t->s->shards.count) asked += t->at[drover_at(t->s->shards, i)] == DROVER_NONE;
	for (const dp_column *c = t->limits; c < t->limits + t->limit_count; c++) {
		if (c->kind != DP_SHARDS || c->only) continue;
		dp_int *held = DP_ZEROS(dp_int, t->tier_count), unplaced = asked;
		DP_EACH(n, t->nodes) unplaced += t->p.counts[n];
		DP_CANDIDATES(n) held[t->tier[n]] += c->used[n], unplaced -= c->used[n];
		DP_CANDIDATES(n) {
			dp_int load = held[t->tier[n]] + unplaced;
			if (load > 0) most[n] = DP_MIN(most[n], (double)c->most[n] / (double)load);
		}
	}
	return most;
}

static void dp_fit_pools(const dp_state *t, dp_pools *tiers, const u8 *pool, const double *capacity) {
	const double *most = dp_most_parts(t);
	DP_EACH(pass, DP_FIT_PASSES) {
		double *open = DP_ZEROS(double, t->tier_count * DP_POOLS), *full = DP_ZEROS(double, t->tier_count * DP_POOLS);
		DP_CANDIDATES(n) {
			const dp_pools *p = &tiers[t->tier[n]];
			double part = most[n] * (double)DP_MAX(p->total, 1) / (double)DP_MAX(p->percent[pool[n]], 1);
			if (capacity[n] > part * p->capacity[pool[n]]) full[t->tier[n] * DP_POOLS + pool[n]] += part;
			else open[t->tier[n] * DP_POOLS + pool[n]] += capacity[n];
		}
		DP_EACH(k, t->tier_count * DP_POOLS)
			if (open[k] > 0 && full[k] < 1) tiers[k / DP_POOLS].capacity[k % DP_POOLS] = open[k] / (1 - full[k]);
	}
}

static void dp_read_shares(dp_state *t, dp_column *c, const drover_balance *b) {
	const drover_share *shares = t->policy.share;
	dp_pools *tiers = DP_ZEROS(dp_pools, t->tier_count);
	u8 *pool = DP_ZEROS(u8, t->nodes);
	double all = 0;
	c->share = DP_ZEROS(double, t->nodes);
	u64 least = 1;
	DP_CANDIDATES(n) if (least && dp_capacity(b, &t->s->nodes[n])) least = 0;
	DP_CANDIDATES(n) {
		const drover_node *node = &t->s->nodes[n];
		dp_pools *p = &tiers[t->tier[n]];
		DP_EACH(i, DROVER_MAX_LOADS) if (!pool[n] && shares[i].nodes && shares[i].nodes(node)) pool[n] = (u8)(i + 1);
		c->share[n] = (double)(least ? least : dp_capacity(b, node));
		p->capacity[pool[n]] += c->share[n], p->sum += c->share[n], all += c->share[n];
	}
	for (dp_pools *p = tiers; p < tiers + t->tier_count; p++) {
		DP_EACH(i, DROVER_MAX_LOADS) if (p->capacity[i + 1] > 0) p->total += p->percent[i + 1] = shares[i].percent;
		if (p->capacity[0] > 0) p->percent[0] = 100 - p->total, p->total = 100;
	}
	int shared = 0;
	DP_EACH(i, DROVER_MAX_LOADS) shared |= shares[i].nodes != 0;
	if (shared && t->limit_count) dp_fit_pools(t, tiers, pool, c->share);
	DP_CANDIDATES(n) {
		const dp_pools *p = &tiers[t->tier[n]];
		if (!p->percent[pool[n]] || c->share[n] == 0) t->lacks[n] |= 1u << (t->load_count - 1);
		if (c->share[n] == 0) {
			c->share[n] = 1 / (100 * all);
			continue;
		}
		double own = (double)DP_MAX(p->percent[pool[n]], 1);
		c->share[n] = c->share[n] * own / (p->capacity[pool[n]] * (double)DP_MAX(p->total, 1)) * (p->sum / all);
	}
}

static dp_int dp_nodes_in_use(const dp_state *t) {
	u32 least = DP_CLOSED, count = 0;
	u8 *spilled = DP_ZEROS(u8, 2 * t->tier_count);
	DP_CANDIDATES(n) {
		u32 lacks = t->lacks[n] >> (t->load_count - 1), failed = (t->fails[n] & t->common) | lacks;
		least = DP_MIN(least, failed);
		if (t->limit_count && failed < DP_REQUIRED && t->p.counts[n]) spilled[2 * t->tier[n] + lacks] = 1;
	}
	DP_CANDIDATES(n) {
		u32 lacks = t->lacks[n] >> (t->load_count - 1);
		count += ((t->fails[n] & t->common) | lacks) == least || spilled[2 * t->tier[n] + lacks];
	}
	return count;
}

static void dp_read_load(dp_state *t, const drover_balance *b) {
	dp_column *c = &t->loads[t->load_count++];
	dp_read_column(t, c, b->of, 0);
	dp_read_shares(t, c, b);
	t->measured |= c->measured;
	dp_int quiet = c->kind == DP_TRAFFIC ? DP_QUIET_TRAFFIC : c->kind == DP_BYTES ? DP_QUIET_KIB : 0;
	if (quiet) quiet *= dp_nodes_in_use(t);
	dp_int padded = DP_MAX(DP_MAX(c->total, quiet), 1);
	double idle = (double)padded / (double)DP_MAX((u32)DP_IDLE_PART, DP_IDLE_PART_PER_NODE * t->s->candidate_count);
	c->whole = (double)padded + idle, c->pad = ((double)(padded - c->total) + idle) / (double)DP_MAX(t->shards, 1);
	c->idle = idle / (double)DP_MAX(t->shards, 1);
}

static void dp_combine_loads(dp_state *t) {
	u32 all = (1u << t->load_count) - 1;
	double scale[DROVER_MAX_LOADS] = {1, 1, 1, 1};
	DP_CANDIDATES(n) {
		if (t->lacks[n] == all) {
			t->fails[n] |= DP_NO_SHARE, t->lacks[n] = 0;
		} else if (all > 1) {
			double largest = 0;
			t->lacked |= t->lacks[n];
			DP_EACH(r, t->load_count) largest = DP_MAX(largest, t->loads[r].share[n]);
			DP_EACH(r, t->load_count) scale[r] = DP_MIN(scale[r], t->loads[r].share[n] / largest);
		}
	}
	DP_EACH(r, t->load_count) {
		dp_column *c = &t->loads[r];
		if (scale[r] == 1 || !c->values) continue;
		c->zero_pad = t->lacked >> r & 1 ? c->pad * scale[r] : c->pad - c->idle + c->idle * scale[r];
		c->zeros = DP_ZEROS(int, t->nodes);
		DP_EACH(shard, t->shards) if (!dp_of(c, shard) && t->at[shard] != DROVER_NONE) c->zeros[t->at[shard]]++;
	}
}

static u32 dp_loads_of(const dp_state *t, u32 shard) {
	u32 loads = 0;
	DP_EACH(r, t->load_count) if (dp_of(&t->loads[r], shard) > 0) loads |= 1u << r;
	return loads;
}

static u32 dp_broken_rules(const dp_state *t, u32 shard, u32 n) {
	return (dp_rules(t, shard) & t->fails[n]) | (t->lacks[n] && dp_loads_of(t, shard) & t->lacks[n] ? DP_NO_SHARE : 0);
}

static void dp_assume_full(const dp_state *t, dp_column *c) {
	dp_int *explained = DP_ZEROS(dp_int, t->nodes);
	if (t->special) DP_EACH(shard, t->shards) {
		if (t->special[shard] && t->at[shard] != DROVER_NONE) explained[t->at[shard]] += dp_of(c, shard);
	}
	DP_EACH(i, t->s->pinned_count) {
		u32 shard = t->s->pinned[i].shard, n = t->at[shard];
		if (n != DROVER_NONE && dp_rules(t, shard) == t->common) explained[n] += dp_of(c, shard);
	}
	u32 worst = 0;
	DP_CANDIDATES(n) {
		u32 failed = t->fails[n] & t->common;
		if (failed < DP_REQUIRED && c->used[n] > explained[n]) worst = DP_MAX(worst, failed);
	}
	DP_CANDIDATES(n) if ((t->fails[n] & t->common) < worst && c->used[n]) c->most[n] = DP_MIN(c->most[n], c->used[n]);
}

static void dp_read_limit(dp_state *t, const drover_limit *l) {
	dp_column *c = &t->limits[t->limit_count++];
	dp_read_column(t, c, l->of, l->shards);
	c->most = DP_ZEROS(dp_int, t->nodes);
	dp_int excess = c->total, noise = c->total * (dp_int)t->policy.tolerance / 200;
	DP_CANDIDATES(n) {
		u64 most = l->most(&t->s->nodes[n]) >> (c->kind == DP_BYTES ? 10 : 0);
		c->most[n] = (dp_int)DP_MIN(most, 1ull << 46) * (c->kind == DP_TRAFFIC ? 1000 : 1);
		if (excess > -noise && (t->fails[n] & t->common) < DP_REQUIRED) excess -= c->most[n];
	}
	c->bit = 1u << (DROVER_MAX_LOADS - t->limit_count) << (excess <= 0 ? DROVER_MAX_LOADS : 0);
	c->marginal = c->measured && -noise < excess && excess < noise;
	if (c->guessed) dp_assume_full(t, c);
	for (dp_column *e = t->limits; e < c; e++)
		if ((e->marginal && (c->marginal || excess <= 0)) || (c->marginal && e->bit < 1u << DROVER_MAX_LOADS))
			e->peers |= c->bit, c->peers |= e->bit;
}

static u32 dp_intern(u32 *list, u32 *count, u32 value) {
	DP_EACH(i, *count) if (list[i] == value) return i;
	list[*count] = value;
	return (*count)++;
}

static void dp_read_rule(dp_state *t, drover_rule r, u32 bit) {
	if (!r.nodes) return;
	DP_CANDIDATES(n) if (!r.nodes(&t->s->nodes[n])) t->fails[n] |= bit;
	if (!r.shards) t->common |= bit;
	else if (!t->special) t->special = DP_ZEROS(u32, t->shards);
	if (r.shards) DP_EACH(shard, t->shards) if (r.shards(shard)) t->special[shard] |= bit;
}

// dp_start reads the policy and the snapshot, and returns what is wrong with the policy, or 0.
static const char *dp_start(dp_state *t, const drover_snapshot *s) {
	drover_policy *p = &t->policy;
	const char *error = dp_read(p, s->config);
	if (error) return error;
	t->s = s, t->p = drover_place(s), t->nodes = s->node_count, t->shards = s->owners.count, t->common = DP_NO_SHARE;
	t->at = DP_ZEROS(u32, t->shards), t->fails = DP_ZEROS(u32, t->nodes), t->unknown = DP_ZEROS(u8, t->nodes);
	t->lacks = DP_ZEROS(u32, t->nodes);
	if (!p->tolerance) p->tolerance = 6;
	DP_EACH(shard, s->owners.count) t->at[shard] = drover_at(s->owners, shard);
	DP_EACH(i, s->busy_count) if (s->busy[i].node != DROVER_NONE) t->at[s->busy[i].shard] = s->busy[i].node;
	DP_EACH(i, DROVER_MAX_RULES) {
		dp_read_rule(t, p->require[i], DP_REQUIRED << i);
		dp_read_rule(t, p->prefer[i], DP_OVER_LIMIT >> (i + 1));
		t->has_require |= p->require[i].nodes != 0;
	}
	t->kinds = DP_ZEROS(u32, t->nodes), t->tiers = DP_ZEROS(u32, t->nodes), t->tier = DP_ZEROS(u32, t->nodes);
	DP_CANDIDATES(n) {
		t->tier[n] = dp_intern(t->tiers, &t->tier_count, t->fails[n] & t->common);
		if (t->has_require) dp_intern(t->kinds, &t->kind_count, t->fails[n] & ~(DP_REQUIRED - 1));
	}
	DP_EACH(i, DROVER_MAX_LOADS) if (p->limit[i].of) dp_read_limit(t, &p->limit[i]);
	DP_EACH(i, DROVER_MAX_LOADS) if (p->balance[i].of) dp_read_load(t, &p->balance[i]);
	const drover_balance counts = {DROVER_OF_SHARDS, 0};
	if (!t->load_count) dp_read_load(t, &counts);
	dp_combine_loads(t);
	t->leaf = DP_ZEROS(u32, t->nodes), t->first = DP_ZEROS(u32, t->nodes), t->broken = DP_ZEROS(u32, t->nodes);
	DP_EACH(n, t->nodes) t->first[n] = DROVER_NONE;
	t->steps = DP_BASE_STEPS + DP_STEPS_PER_NODE * (int)t->nodes;
	return 0;
}

static dp_int dp_free(const dp_state *t, const dp_column *c, u32 n) {
	dp_int free = c->most[n] - (c->measured ? c->most[n] * (dp_int)t->policy.tolerance / 100 : 0) - c->used[n];
	return c->used[n] > c->most[n] ? -1 : DP_MAX(free, 0);
}

static dp_int dp_needed(const dp_column *c, u32 shard) {
	dp_int amount = dp_of(c, shard);
	return !amount && c->only && !c->only(shard) ? -1 : amount;
}

static double dp_divisor(const dp_column *c, u32 n) { return c->most[n] ? (double)c->most[n] : DP_ROUNDING; }
static double dp_fill(const dp_column *c, u32 n) { return (double)c->used[n] / dp_divisor(c, n); }

static double dp_margin(const dp_state *t, int measured) {
	return measured ? (double)t->policy.tolerance / 100 : DP_ROUNDING;
}

static u32 dp_ceiling(const dp_state *t, u32 breach, u32 n, u32 *peers, double *fill) {
	u32 bit = *peers = 0;
	for (const dp_column *c = t->limits; breach & DP_OVER_LIMIT && c < t->limits + t->limit_count; c++)
		if ((breach & c->bit) > bit)
			bit = c->bit, *peers = c->peers, *fill = dp_fill(c, n) / (1 + dp_margin(t, c->measured));
	return bit;
}

static int dp_has_own_limit(const dp_state *t, u32 shard) {
	DP_EACH(r, t->limit_count) if (t->limits[r].only && dp_of(&t->limits[r], shard) > 0) return 1;
	return 0;
}

static u32 dp_with_limits(u32 breach, u32 limits) {
	return limits ? (breach & ~(DP_OVER_LIMIT - 1)) | DP_OVER_LIMIT | limits : breach;
}

static int dp_is_placeable(const dp_state *t, u32 rules) {
	DP_EACH(i, t->kind_count) if (!(t->kinds[i] & rules)) return 1;
	return 0;
}

static u32 dp_breach(const dp_state *t, u32 shard, u32 n) {
	u32 broken = dp_broken_rules(t, shard, n), over = 0;
	if (broken >= DP_REQUIRED) return DP_REQUIRED;
	for (const dp_column *c = t->limits; c < t->limits + t->limit_count; c++)
		if (c->used[n] > c->most[n] && dp_of(c, shard) > 0) over |= c->bit;
	return dp_with_limits(broken, over);
}

static const char *dp_explain(u32 breach) {
	if (breach >= DP_REQUIRED) return "its node breaks a requirement";
	return breach >= DP_OVER_LIMIT ? "its node is over a limit" : breach ? "another node is preferred" : "balance";
}

// ---- The tree (tree.go)

static int dp_less(dp_cost a, dp_cost b) {
	return a.breach != b.breach ? a.breach < b.breach : a.load != b.load ? a.load < b.load : a.others < b.others;
}

// dp_sort is a shell sort.
static void dp_sort(const dp_state *t, u32 *a, u32 n, int (*before)(const dp_state *, u32, u32)) {
	for (u32 gap = n / 3 + 1;; gap = gap / 3 + 1) {
		for (u32 i = gap, j; i < n; i++) {
			u32 x = a[i];
			for (j = i; j >= gap && before(t, x, a[j - gap]); j -= gap) a[j] = a[j - gap];
			a[j] = x;
		}
		if (gap == 1) return;
	}
}

static dp_cost dp_appeal(const dp_state *t, u32 n, const dp_entry *e) {
	u32 over = 0;
	for (const dp_column *c = t->limits; c < t->limits + t->limit_count; c++)
		if (!c->only && c->mean > dp_free(t, c, n)) over |= c->bit;
	dp_cost c = {~dp_with_limits(t->common & e->fails, over), 0, 0};
	DP_EACH(r, t->load_count) c.load -= e->level[r] + 1 / (e->share[r] * (double)t->shards);
	return c;
}

static void dp_measure(dp_state *t, u32 n) {
	dp_entry *e = &t->tree[t->leaf[n]];
	e->node = n, e->fails = t->fails[n], e->others = t->others[n], e->priority = (dp_cost){t->broken[n], 0, 0};
	e->lacks = t->lacks[n];
	DP_EACH(r, t->load_count) {
		const dp_column *c = &t->loads[r];
		e->share[r] = c->share[n];
		double padding = c->pad * t->p.counts[n];
		if (c->zeros) padding = c->pad * ((int)t->p.counts[n] - c->zeros[n]) + c->zero_pad * c->zeros[n];
		e->level[r] = ((double)c->used[n] + padding) / c->whole / c->share[n];
		e->priority.load = DP_MAX(e->priority.load, e->level[r]);
	}
	u32 worst = 0;
	DP_EACH(r, t->limit_count) {
		const dp_column *c = &t->limits[r];
		t->headroom[t->leaf[n] * t->limit_count + r] = (dp_headroom){dp_free(t, c, n), dp_fill(c, n), dp_divisor(c, n)};
		if (c->used[n] > c->most[n] && c->bit > worst)
			worst = c->bit, e->priority = (dp_cost){dp_with_limits(e->priority.breach, c->bit), dp_fill(c, n), 0};
	}
	if (t->allocating) e->priority = dp_appeal(t, n, e);
	else if (t->first[n] == DROVER_NONE) e->priority = (dp_cost){0, 0, 0};
}

static void dp_merge(dp_state *t, u32 i) {
	dp_entry *e = &t->tree[i], *b = &t->tree[2 * i + 1];
	*e = t->tree[2 * i];
	DP_EACH(r, t->limit_count) {
		dp_headroom h = t->headroom[2 * i * t->limit_count + r];
		const dp_headroom *other = &t->headroom[(2 * i + 1) * t->limit_count + r];
		if (other->divisor > 0) {
			h.free = DP_MAX(h.free, other->free), h.fill = DP_MIN(h.fill, other->fill);
			h.divisor = DP_MAX(h.divisor, other->divisor);
		}
		t->headroom[i * t->limit_count + r] = h;
	}
	if (b->share[0] == 0) return;
	DP_EACH(r, t->load_count) {
		e->level[r] = DP_MIN(e->level[r], b->level[r]), e->share[r] = DP_MAX(e->share[r], b->share[r]);
	}
	e->fails &= b->fails, e->lacks &= b->lacks, e->others = DP_MIN(e->others, b->others);
	if (dp_less(e->priority, b->priority)) e->node = b->node, e->priority = b->priority;
}

static int dp_node_before(const dp_state *t, u32 a, u32 b) {
	const double *share = t->loads[0].share;
	if (t->fails[a] != t->fails[b]) return t->fails[a] < t->fails[b];
	if (share[a] != share[b]) return share[a] > share[b];
	return t->others[a] != t->others[b] ? t->others[a] < t->others[b] : a < b;
}

static void dp_build(dp_state *t) {
	u32 *order = DP_ZEROS(u32, t->nodes), size = 0, half = 1;
	t->others = drover_other_shards(t->s, &t->p);
	DP_CANDIDATES(n) order[size++] = n;
	dp_sort(t, order, size, dp_node_before);
	while (half < size) half *= 2;
	t->half = half, t->tree = DP_ZEROS(dp_entry, 2 * half);
	t->headroom = DP_ZEROS(dp_headroom, 2 * half * t->limit_count);
	for (u32 i = 2 * half - 1; i > 0; i--) {
		if (i < half) dp_merge(t, i);
		else if (i - half >= size) t->tree[i].fails = DP_CLOSED;
		else t->leaf[order[i - half]] = i, dp_measure(t, order[i - half]);
	}
}

static void dp_update(dp_state *t, u32 n) {
	if (!t->leaf[n]) return;
	dp_measure(t, n);
	for (u32 i = t->leaf[n] / 2; i > 0; i /= 2) dp_merge(t, i), t->steps--;
}

static void dp_add(dp_state *t, u32 shard, u32 n, int sign) {
	t->p.counts[n] += (u32)sign;
	for (dp_column *c = t->loads; c < t->loads + t->load_count; c++) {
		c->used[n] += sign * dp_of(c, shard);
		if (c->zeros && !dp_of(c, shard)) c->zeros[n] += sign;
	}
	DP_EACH(r, t->limit_count) t->limits[r].used[n] += sign * dp_of(&t->limits[r], shard);
	dp_update(t, n);
}

static double dp_select(dp_state *t, u32 shard) {
	double size = 0;
	t->steps--, t->rules = dp_rules(t, shard) | DP_UNMEASURED | DP_CLOSED;
	if (t->lacked) t->has = dp_loads_of(t, shard);
	DP_EACH(r, t->load_count) {
		const dp_column *c = &t->loads[r];
		dp_int value = dp_of(c, shard);
		size += t->part[r] = (c->zeros && !value ? c->zero_pad : (double)value + c->pad) / c->whole;
	}
	DP_EACH(r, t->limit_count) t->amount[r] = dp_needed(&t->limits[r], shard);
	return size;
}

static dp_cost dp_cost_at(dp_state *t, u32 i) {
	const dp_entry *e = &t->tree[i];
	dp_cost c = {(t->rules & e->fails) | (t->has & e->lacks ? DP_NO_SHARE : 0), 0, e->others};
	t->steps--;
	DP_EACH(r, t->load_count) c.load += t->part[r] * (e->level[r] + t->part[r] / e->share[r]);
	u32 over = 0, worst = 0;
	double fill = 0;
	DP_EACH(r, t->limit_count) {
		const dp_headroom *h = &t->headroom[i * t->limit_count + r];
		if (t->amount[r] <= h->free) continue;
		u32 bit = t->limits[r].bit;
		over |= bit;
		if (bit > worst && t->amount[r] > 0) worst = bit, fill = h->fill + (double)t->amount[r] / h->divisor;
	}
	c.breach = dp_with_limits(c.breach, over);
	if (worst) c.load = fill + c.load * DP_TIE_BREAK;
	if (over & t->peers || (worst && worst == t->worst && fill >= t->below)) c.breach |= DP_CLOSED;
	return c;
}

static void dp_descend(dp_state *t, u32 i, dp_cost c) {
	if (!dp_less(c, t->least)) return;
	if (i >= t->half) {
		t->best = t->tree[i].node, t->least = c;
		return;
	}
	if (t->steps < 0 && t->best != DROVER_NONE) {
		i = t->leaf[t->tree[i].node];
		dp_descend(t, i, dp_cost_at(t, i));
		return;
	}
	dp_cost a = dp_cost_at(t, 2 * i), b = dp_cost_at(t, 2 * i + 1);
	if (dp_less(b, a)) dp_descend(t, 2 * i + 1, b), dp_descend(t, 2 * i, a);
	else dp_descend(t, 2 * i, a), dp_descend(t, 2 * i + 1, b);
}

static u32 dp_find(dp_state *t, dp_cost bound) {
	t->best = DROVER_NONE, t->least = bound;
	dp_descend(t, 1, dp_cost_at(t, 1));
	return t->best;
}

// ---- The decisions (search.go)

static int dp_shard_before(const dp_state *t, u32 a, u32 b) {
	return dp_less(t->need[b], t->need[a]) || (!dp_less(t->need[a], t->need[b]) && a < b);
}

static const char *strategy_allocate(const drover_snapshot *s, u32 *homes) {
	dp_state *t = DP_ZEROS(dp_state, 1);
	const char *error = dp_start(t, s);
	if (error) return error;
	t->policy.tolerance = 0, t->allocating = 1;
	dp_build(t);
	u32 *order = DP_ZEROS(u32, s->shards.count), size = 0;
	t->need = DP_ZEROS(dp_cost, s->shards.count);
	DP_EACH(i, s->shards.count) {
		u32 shard = drover_at(s->shards, i), node = drover_kept(&t->p, shard);
		u32 terms = dp_rules(t, shard) | (dp_has_own_limit(t, shard) ? DP_OVER_LIMIT : 0);
		if (node == DROVER_FREE) order[size++] = i, t->need[i] = (dp_cost){terms, dp_select(t, shard), 0};
		else if (node != DROVER_NONE) homes[i] = node, dp_add(t, shard, node, 1);
	}
	dp_sort(t, order, size, dp_shard_before);
	DP_EACH(k, size) {
		u32 shard = drover_at(s->shards, order[k]);
		int reserved = t->steps - t->steps / (int)(size - k);
		t->steps -= reserved;
		dp_select(t, shard);
		homes[order[k]] = dp_find(t, (dp_cost){DP_REQUIRED, 0, 0});
		if (t->best != DROVER_NONE) dp_add(t, shard, t->best, 1);
		t->steps += reserved;
	}
	return 0;
}

typedef struct { u32 *link, to, mends; u64 price; dp_cost gain; } dp_choice;

static u32 dp_target(dp_state *t, u32 k, u32 shard) {
	if (!k) return t->best;
	if (k > 2) return t->s->candidates[t->turn = (t->turn + 1) % t->s->candidate_count];
	drover_column standbys = k == 1 ? t->s->standby : t->s->standby2;
	u32 n = standbys.at ? drover_at(standbys, shard) : DROVER_NONE;
	return n != DROVER_NONE && t->leaf[n] ? n : DROVER_NONE;
}

static double dp_fair_level(const dp_state *t) {
	double sum = 0;
	if (!t->policy.price || t->limit_count) return 1;
	DP_CANDIDATES(n) if (!((t->fails[n] ^ t->tree[1].fails) & t->common)) sum += t->loads[0].share[n];
	return sum == 0 ? 1 : 1 / sum;
}

static int dp_compares_prices(const dp_state *t) {
	return t->policy.price && t->steps > DP_BASE_STEPS / 2 + DP_STEPS_PER_NODE * (int)t->nodes;
}

static int dp_can_spare(const dp_state *t, const dp_entry *here, double size) {
	double load = 0;
	DP_EACH(r, t->load_count) load += t->part[r] * (here->level[r] - t->part[r] / (2 * here->share[r]));
	return load > size * t->fair;
}

static int dp_goes_by_size(const dp_state *t, u32 shard, double fill) {
	DP_EACH(r, t->limit_count) {
		if (t->limits[r].bit != t->worst) continue;
		double alone = (double)t->amount[r] / dp_divisor(&t->limits[r], t->at[shard]);
		return t->worst < 1u << DROVER_MAX_LOADS || (alone > 1 && alone > fill);
	}
	return 0;
}

static double dp_relief(const dp_state *t, double size) {
	DP_EACH(r, t->limit_count) if (t->limits[r].bit == t->worst) return (double)t->amount[r];
	return size;
}

static void dp_compare_targets(
	dp_state *t, dp_choice *best, u32 *link, double size, double share, dp_cost now, dp_cost bound
) {
	u32 targets = t->policy.price ? 3 : 1;
	if (dp_compares_prices(t)) targets += DP_MIN((u32)DP_RIVAL_TARGETS, t->s->candidate_count);
	DP_EACH(k, targets) {
		u32 n = dp_target(t, k, *link);
		if (n == DROVER_NONE) continue;
		dp_cost then = dp_cost_at(t, t->leaf[n]);
		if (k && (!dp_less(then, bound) || then.breach > t->least.breach)) continue;
		if (k && then.load > t->least.load && then.load > size * t->fair * (1 + DP_ROUNDING)) continue;
		u64 price = t->policy.price ? t->policy.price(t->s, *link, n) : 1;
		price = DP_MIN(DP_MAX(price, 1), DP_MOST_PRICE);
		if (price > t->affordable) {
			t->skipped = 1;
			continue;
		}
		u32 mended = bound.breach - then.breach;
		dp_cost gain = {mended, now.load - then.load, 0};
		if (mended) gain.load = dp_relief(t, size);
		else if (t->load_count == 1) gain.load = DP_MIN(gain.load / size, size / share);
		if (mended && dp_goes_by_size(t, *link, then.load)) gain.breach = bound.breach;
		gain.load /= (double)price;
		if (dp_less(best->gain, gain)) *best = (dp_choice){link, n, mended ? now.breach : 0, price, gain};
	}
}

static dp_int dp_size_floor(dp_state *t, u32 n) {
	const dp_column *c = t->loads;
	const dp_entry *here = &t->tree[t->leaf[n]];
	if (!dp_compares_prices(t) || t->load_count > 1 || !t->measured || here->priority.breach) return 0;
	double level = here->level[0] <= t->fair ? (here->level[0] + t->tree[1].level[0]) / 2 : t->fair;
	double share = c->share[n] * level * c->whole, held = 0;
	dp_int below = (dp_int)1 << 62;
	DP_EACH(pass, DP_MOST_SIZES) {
		dp_int largest = 0;
		int count = 0, seen = 0;
		for (u32 shard = t->first[n]; shard != DROVER_NONE && seen < DP_MOST_SHARDS; shard = t->next[shard], seen++) {
			dp_int size = dp_of(c, shard);
			if (size == largest) count++;
			else if (size > largest && size < below) largest = size, count = 1;
		}
		t->steps -= 1 + seen / DP_SIZES_PER_STEP;
		if ((double)(2 * largest) <= share * dp_margin(t, 1)) break;
		held += count * ((double)largest + c->pad), below = largest;
		if (held > share) return largest - largest * (dp_int)t->policy.tolerance / 100;
	}
	return 0;
}

static dp_choice dp_choose(dp_state *t, u32 from, int reserved, dp_int smallest, dp_choice best) {
	const dp_entry *here = &t->tree[t->leaf[from]];
	double margin = dp_margin(t, t->measured);
	u32 seen = 0, enough = t->measured || t->policy.price || t->special || t->limit_count ? DP_ENOUGH_SHARDS : 1;
	int rival = best.link != 0;
	if (rival) enough = DP_RIVAL_SHARDS;
	for (u32 *link = &t->first[from]; *link != DROVER_NONE && t->steps > 0; link = &t->next[*link], seen++) {
		if (seen >= DP_MOST_SHARDS || (best.link ? seen >= enough : seen && t->steps < reserved)) break;
		if (smallest && dp_of(t->loads, *link) < smallest) {
			enough++;
			continue;
		}
		double size = dp_select(t, *link);
		dp_cost now = {dp_breach(t, *link, from), 0, 0};
		int tiny = 1;
		DP_EACH(r, t->load_count) {
			now.load += t->part[r] * here->level[r];
			tiny &= t->part[r] * t->p.counts[from] < margin * here->level[r] * here->share[r];
		}
		if ((rival || t->skipped) && !now.breach && !dp_can_spare(t, here, size)) continue;
		dp_cost bound = {now.breach, now.load / (1 + margin), 0};
		t->worst = dp_ceiling(t, now.breach, from, &t->peers, &t->below);
		if (t->worst) bound = (dp_cost){now.breach + 1, 0, 0};
		else if (now.breach >= DP_REQUIRED || tiny) bound.load = 0;
		else if (!t->policy.price && !best.gain.breach) {
			double needed = best.gain.load;
			if (t->load_count == 1) needed = needed >= size / here->share[0] ? now.load : needed * size;
			bound.load = DP_MIN(bound.load, now.load - needed);
		}
		if (dp_find(t, bound) != DROVER_NONE) dp_compare_targets(t, &best, link, size, here->share[0], now, bound);
	}
	return best;
}

static dp_choice dp_compare_sources(dp_state *t, dp_choice best, u32 from, u32 left) {
	if (!left || !dp_compares_prices(t)) return best;
	u32 breach = t->tree[1].priority.breach, first = t->first[from];
	t->first[from] = DROVER_NONE, dp_update(t, from);
	u32 next = t->tree[1].node;
	if (t->tree[1].priority.breach == breach && t->first[next] != DROVER_NONE)
		best = dp_compare_sources(t, dp_choose(t, next, 0, dp_size_floor(t, next), best), next, left - 1);
	t->first[from] = first, dp_update(t, from);
	return best;
}

static u32 dp_misplaced(const dp_state *t, u32 shard, u32 *shards) {
	u32 count = 0;
	for (u32 left = t->has_require && t->special ? t->shards : 0; left && count < DP_MOST_SHARDS; left--) {
		shard = (shard ? shard : t->shards) - 1;
		u32 rules = t->special[shard], n = t->at[shard];
		if (n == DROVER_NONE || (rules & t->fails[n]) < DP_REQUIRED) continue;
		if (dp_is_placeable(t, rules | t->common) && drover_movable(&t->p, shard)) shards[count++] = shard;
	}
	return count;
}

static void dp_link(dp_state *t, u32 shard, u32 n) {
	t->next[shard] = t->first[n], t->first[n] = shard, t->broken[n] |= dp_rules(t, shard) & t->fails[n];
}

static u32 dp_overlooked(const dp_state *t, u32 n) {
	if (!t->p.counts[n] || (t->unknown[n] && (t->fails[n] & t->common) < DP_REQUIRED)) return 0;
	u32 rules = t->fails[n] & ~(t->broken[n] | t->common) & (DP_OVER_LIMIT - 1);
	if (t->first[n] == DROVER_NONE) rules |= DP_NO_SHARE;
	for (const dp_column *c = t->limits; c < t->limits + t->limit_count; c++)
		if (c->only && c->used[n] > c->most[n]) rules |= DP_OVER_LIMIT;
	return rules;
}

static void dp_list_overlooked(dp_state *t, u32 shard, u32 left) {
	if (!left) return;
	u32 *wanted = DP_ZEROS(u32, t->nodes), *added = DP_ZEROS(u32, t->nodes), all = 0;
	DP_CANDIDATES(n) wanted[n] = dp_overlooked(t, n), all |= wanted[n];
	for (; all && left; left--) {
		shard = (shard ? shard : t->shards) - 1;
		u32 n = t->at[shard];
		if (n == DROVER_NONE || !wanted[n]) continue;
		int fits = (dp_rules(t, shard) & wanted[n]) || (wanted[n] >= DP_OVER_LIMIT && dp_has_own_limit(t, shard));
		if (fits && added[n] < DP_MOST_SHARDS / 2 && t->next[shard] != DROVER_NONE && drover_movable(&t->p, shard))
			dp_link(t, shard, n), added[n]++;
		if (added[n] == DP_MOST_SHARDS / 4) wanted[n] &= ~DP_NO_SHARE;
	}
}

static void dp_list_movable(dp_state *t) {
	u32 shard = (u32)(t->s->seed % DP_MAX(t->shards, 1)), count = DP_MIN(t->shards, DP_MOST_SHARDS * t->nodes);
	u32 *urgent = DP_ZEROS(u32, DP_MOST_SHARDS), urgent_count = dp_misplaced(t, shard, urgent);
	t->next = DP_ZEROS(u32, t->shards);
	DP_EACH(i, urgent_count) t->next[urgent[i]] = DROVER_NONE;
	DP_EACH(i, count) {
		shard = (shard ? shard : t->shards) - 1;
		u32 n = t->at[shard];
		if (n == DROVER_NONE || !drover_movable(&t->p, shard) || t->next[shard] == DROVER_NONE) continue;
		if (!t->unknown[n] || (dp_rules(t, shard) & t->fails[n]) >= DP_REQUIRED) dp_link(t, shard, n);
	}
	dp_list_overlooked(t, shard, t->shards - count);
	DP_EACH(i, urgent_count) dp_link(t, urgent[i], t->at[urgent[i]]);
}

static void dp_put_largest_first(dp_state *t, u32 n) {
	for (const dp_column *c = t->limits; c < t->limits + t->limit_count; c++) {
		if (!c->measured || t->tree[t->leaf[n]].priority.breach != (DP_OVER_LIMIT | c->bit)) continue;
		u32 *largest = &t->first[n], seen = 0;
		dp_int most = 0;
		for (u32 *link = largest; *link != DROVER_NONE && seen < DP_MOST_SHARDS; link = &t->next[*link], seen++)
			if (dp_of(c, *link) > most) largest = link, most = dp_of(c, *link);
		u32 shard = *largest;
		*largest = t->next[shard];
		t->next[shard] = t->first[n], t->first[n] = shard, t->steps -= (int)seen / DP_SIZES_PER_STEP;
	}
}

static int dp_should_wait(dp_state *t, u32 shard, u32 to) {
	if (!t->measured || !t->giver_count) return 0;
	t->worst = t->peers = 0;
	double size = dp_select(t, shard);
	dp_cost then = dp_cost_at(t, t->leaf[to]);
	for (u32 k = 0; then.load > size * t->fair && k < t->giver_count; k++) {
		dp_cost c = dp_cost_at(t, t->leaf[t->givers[k]]);
		if ((c.breach & ~DP_CLOSED) <= then.breach && c.load * (1 + dp_margin(t, 1)) < then.load) return 1;
	}
	return 0;
}

static const char *strategy_rebalance(const drover_snapshot *s, drover_plan *plan) {
	dp_state *t = DP_ZEROS(dp_state, 1);
	u64 most, spent = 0;
	const char *error = dp_start(t, s);
	if (!error) error = drover_config_move_limit(s->config, t->p.homed, DROVER_UNKNOWN, &most);
	plan->reason = !s->candidate_count ? "no candidates" : drover_mixed(s) ? "candidates run different versions" : 0;
	if (error || plan->reason) return error;
	DP_EACH(n, t->nodes) if (t->unknown[n]) t->fails[n] |= DP_UNMEASURED;
	dp_list_movable(t);
	dp_build(t);
	int spare = DP_BASE_STEPS / 2, share = DP_BASE_STEPS / 4 / (int)t->nodes + DP_STEPS_PER_NODE;
	t->fair = dp_fair_level(t), t->affordable = DP_MOST_PRICE;
	while (plan->count < most && t->affordable && t->steps > 0 && dp_less((dp_cost){0, 0, 0}, t->tree[1].priority)) {
		u32 from = t->tree[1].node;
		int reserved = t->steps - spare - share;
		dp_put_largest_first(t, from);
		dp_int smallest = dp_size_floor(t, from);
		dp_choice c = dp_choose(t, from, reserved, smallest, (dp_choice){0, 0, 0, 0, {0, 0, 0}});
		if (!c.link && smallest && !t->skipped) c = dp_choose(t, from, reserved, 0, c);
		if (!c.link) {
			t->first[from] = DROVER_NONE, dp_update(t, from);
			spare = t->steps - reserved;
			continue;
		}
		c = dp_compare_sources(t, c, from, DP_RIVAL_SOURCES);
		u32 shard = *c.link;
		*c.link = t->next[shard], from = t->at[shard];
		if (!c.mends && dp_should_wait(t, shard, c.to)) {
			t->first[from] = DROVER_NONE, dp_update(t, from);
			continue;
		}
		if (t->policy.budget) spent += c.price, t->affordable = t->policy.budget - DP_MIN(spent, t->policy.budget);
		if (!(t->fails[from] & DP_CLOSED) && t->giver_count < DP_MOST_GIVERS) t->givers[t->giver_count++] = from;
		if (!drover_move(plan, shard, c.to, dp_explain(c.mends))) break;
		t->fails[from] |= DP_CLOSED, t->first[c.to] = DROVER_NONE;
		dp_add(t, shard, from, -1), dp_add(t, shard, c.to, 1);
	}
	return 0;
}

// ---- The goal (goal.go)

static const u64 *dp_groups(const dp_state *t) {
	u64 *groups = DP_ZEROS(u64, t->nodes);
	DP_EACH(n, t->nodes) groups[n] = (t->fails[n] & t->common) | (u64)t->lacks[n] << 32;
	for (const dp_column *c = t->limits; c < t->limits + t->limit_count; c++) {
		if (c->only) continue;
		dp_int largest = c->mean;
		if (c->values) DP_EACH(shard, t->shards) largest = DP_MAX(largest, dp_of(c, shard));
		DP_CANDIDATES(n) if (dp_free(t, c, n) < largest) groups[n] = DP_CLOSED | n;
	}
	return groups;
}

static int dp_can_mend(const dp_state *t, u32 shard, u32 breach) {
	if (breach == DP_REQUIRED) return dp_is_placeable(t, dp_rules(t, shard));
	double below = 0;
	u32 peers, worst = dp_ceiling(t, breach, t->at[shard], &peers, &below);
	DP_CANDIDATES(n) {
		u32 over = 0;
		int lower = 1;
		for (const dp_column *c = t->limits; c < t->limits + t->limit_count; c++) {
			dp_int amount = dp_needed(c, shard);
			if (amount <= dp_free(t, c, n)) continue;
			over |= c->bit, lower &= c->bit != worst || dp_fill(c, n) + (double)amount / dp_divisor(c, n) < below;
		}
		u32 then = dp_with_limits(dp_broken_rules(t, shard, n), over);
		if (!t->unknown[n] && lower && !(over & peers) && (then < breach || (then == breach && worst))) return 1;
	}
	return 0;
}

static int dp_on_candidate(const dp_state *t, u32 shard) {
	return t->at[shard] != DROVER_NONE && t->loads[0].share[t->at[shard]] > 0;
}

static void dp_add_violations(const dp_state *t, drover_goal *g) {
	u32 count = DP_MIN(t->shards, (u32)DP_DETAILED), *fixed = DP_ZEROS(u32, count);
	int steps = DP_BASE_STEPS;
	g->fixed = fixed;
	DP_EACH(shard, count) {
		if (!dp_on_candidate(t, shard)) continue;
		u32 breach = dp_breach(t, shard, t->at[shard]);
		if (dp_rules(t, shard) != t->common || dp_has_own_limit(t, shard) || breach == DP_REQUIRED)
			fixed[g->fixed_count++] = shard;
		int waits = t->unknown[t->at[shard]] && breach != DP_REQUIRED;
		if (!breach || waits || steps <= 0 || g->violation_count == DROVER_MAX_VIOLATIONS) continue;
		steps -= (int)t->s->candidate_count;
		if (dp_can_mend(t, shard, breach)) drover_misplaced(g, &t->p, shard, dp_explain(breach));
	}
}

static void dp_add_unplaceable(const dp_state *t, drover_goal *g) {
	u32 *shards = DP_ZEROS(u32, t->shards);
	g->unplaceable = shards;
	DP_EACH(shard, t->shards) {
		if (dp_is_placeable(t, dp_rules(t, shard))) continue;
		if (!dp_on_candidate(t, shard) || (g->unplaceable_count < DP_DETAILED && drover_movable(&t->p, shard)))
			shards[g->unplaceable_count++] = shard;
	}
}

static const char *dp_digits(u32 n) {
	char *w = DP_ZEROS(char, 11) + 10;
	do *--w = (char)('0' + n % 10), n /= 10;
	while (n);
	return w;
}

static void dp_unmet(drover_goal *g, const char *text) {
	g->unmet[g->unmet_count++] = drover_copy((drover_text){(const u8 *)text, drover_len(text)});
}

static int dp_forbids(const dp_state *t, const u32 *fails, drover_column nodes, u32 shard) {
	u32 n = nodes.at ? drover_at(nodes, shard) : DROVER_NONE;
	return n != DROVER_NONE && (dp_rules(t, shard) & fails[n]) >= DP_REQUIRED;
}

static void dp_add_forbidden(const dp_state *t, drover_goal *g) {
	const drover_rule *rules = t->policy.require;
	u32 *fails = DP_ZEROS(u32, t->nodes), owners = 0, standbys = 0;
	DP_EACH(n, t->nodes) {
		fails[n] = t->fails[n];
		if (t->loads[0].share[n] > 0) continue;
		DP_EACH(i, DROVER_MAX_RULES)
			if (rules[i].nodes && !rules[i].nodes(&t->s->nodes[n])) fails[n] |= DP_REQUIRED << i;
	}
	DP_EACH(shard, DP_MIN(t->shards, (u32)DP_DETAILED)) {
		owners += dp_forbids(t, fails, t->s->owners, shard);
		standbys += dp_forbids(t, fails, t->s->standby, shard) || dp_forbids(t, fails, t->s->standby2, shard);
	}
	if (!owners && !standbys) return;
	const char *parts[] = {"shards on nodes that Require forbids: ", t->shards > DP_DETAILED ? "at least " : "",
		dp_digits(owners), " run there, ", dp_digits(standbys),
		" have a standby there. Only the type's own require binds standbys and failovers", 0};
	dp_unmet(g, drover_join(parts));
}

static void dp_add_exceeded(const dp_state *t, drover_goal *g) {
	for (const dp_column *c = t->limits; c < t->limits + t->limit_count; c++) {
		u32 over = 0;
		DP_CANDIDATES(n) over += c->used[n] > c->most[n];
		const char *parts[] = {"nodes over the limit of ", c->name + (c->kind != DP_METRIC), ": ", dp_digits(over), 0};
		if (over) dp_unmet(g, drover_join(parts));
	}
}

static const char *strategy_goal(const drover_snapshot *s, drover_goal *g) {
	dp_state *t = DP_ZEROS(dp_state, 1);
	const char *error = dp_start(t, s);
	if (error) return error;
	int selective = t->special != 0, ruled = t->limit_count || t->lacked;
	for (const dp_column *c = t->limits; c < t->limits + t->limit_count; c++) {
		selective |= c->only != 0;
		if (c->kind == DP_METRIC || c->kind == DP_TRAFFIC) g->metrics[g->metric_count++] = c->name;
	}
	for (const dp_column *c = t->loads; c < t->loads + t->load_count; c++) {
		if (selective && t->shards > DP_DETAILED) {
			if (c->kind == DP_METRIC || c->kind == DP_TRAFFIC) g->metrics[g->metric_count++] = c->name;
			continue;
		}
		u64 *capacities = DP_ZEROS(u64, t->nodes);
		DP_CANDIDATES(n) capacities[n] = DP_MAX((u64)(DP_MIN(c->share[n], 1e6) * 1e12), 1);
		const char *measure = c->kind == DP_METRIC ? 0 : c->name + 1;
		g->loads[g->load_count++] = (drover_goal_load){measure, measure ? 0 : c->name, capacities};
	}
	g->measure = "none", g->tolerance = t->measured ? t->policy.tolerance : 0;
	if (t->has_require) dp_add_forbidden(t, g);
	dp_add_exceeded(t, g);
	DP_EACH(n, t->nodes) ruled |= t->fails[n] != 0;
	if (!selective && !ruled) return 0;
	g->groups = dp_groups(t);
	dp_add_violations(t, g);
	if (t->has_require) dp_add_unplaceable(t, g);
	return 0;
}

#ifdef __cplusplus
}
#endif

#endif
