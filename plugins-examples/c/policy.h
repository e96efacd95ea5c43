// policy.h: evaluates the terms of a policy, in C and C++. See docs/strategies/policies.md.
//
// Include it instead of drover.h, once, and define strategy_policy. "drover strategy link" then adds the search, which
// decides, to the module. Names that begin with dp_ are private.
#ifndef DROVER_POLICY
#define DROVER_POLICY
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
// The most of a load that a node may hold. If shards is set, only those count. Under a hard limit, a shard waits
// without an owner rather than take a node over it.
typedef struct {
	const char *of;
	u64 (*most)(const drover_node *node);
	int (*shards)(u32 shard);
	const char *name;
	int hard;
} drover_limit;
// Divides each group of shards over the domains that by returns, such as drover_zone or drover_name. By default, all
// shards count and are one group, and each node is a domain. Set at least one field.
typedef struct {
	u32 (*group)(u32 shard);
	drover_text (*by)(const drover_node *node);
	int (*shards)(u32 shard);
	const char *name;
} drover_spread;
DROVER_API drover_text drover_zone(const drover_node *node) { return node->zone; }
DROVER_API drover_text drover_name(const drover_node *node) { return node->name; }
// The nodes for some shards, or by default for all. The optional name of a rule or limit appears in reasons.
typedef struct { int (*nodes)(const drover_node *node); int (*shards)(u32 shard); const char *name; } drover_rule;
// A fixed percentage of each load for some nodes together. The other nodes divide the rest.
typedef struct { u64 percent; int (*nodes)(const drover_node *node); } drover_share;

// Every field may stay 0. require, limit, spread, prefer and balance are in order of rank.
typedef struct {
	const char *name;
	drover_rule require[DROVER_MAX_RULES];    // binds every owner; refused for a type with standbys
	drover_limit limit[DROVER_MAX_LOADS];     // the most important first
	drover_rule prefer[DROVER_MAX_RULES];     // the most important first; one fewer for each spread
	drover_balance balance[DROVER_MAX_LOADS]; // by default, the shards
	drover_share share[DROVER_MAX_LOADS];
	u64 (*price)(const drover_snapshot *s, u32 shard, u32 to); // of a move; by default 1
	u64 budget;                                                // for the moves of one rebalance; 0 is unlimited
	u64 tolerance; // the percentage by which measured loads may differ; by default 6, at most 50
	drover_spread spread[DROVER_MAX_LOADS]; // the most important first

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
#define DP_ZEROS(type, n) ((type *)dp_zeros(sizeof(type) * (u64)(n)))

static void *dp_zeros(u64 size) { return __builtin_memset((u8 *)drover_alloc(size), 0, (u32)size); }

typedef enum { DP_METRIC, DP_SHARDS, DP_TRAFFIC, DP_BYTES } dp_kind;

static dp_kind dp_kind_of(const char *name) {
	drover_text text = {(const u8 *)name, drover_len(name)};
	return drover_is(text, DROVER_OF_SHARDS) ? DP_SHARDS : drover_is(text, DROVER_OF_TRAFFIC) ? DP_TRAFFIC
		: drover_is(text, DROVER_OF_BYTES) ? DP_BYTES : DP_METRIC;
}

static int dp_is_misspelt(const char *name) { return name && *name == '#' && dp_kind_of(name) == DP_METRIC; }

static int dp_is_set(const drover_spread *d) { return d->group || d->by || d->shards || d->name; }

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
	int incomplete = 0, misspelt = 0, wishes = 0;
	DP_EACH(i, DROVER_MAX_LOADS) {
		const drover_balance *b = &p->balance[i];
		const drover_limit *l = &p->limit[i];
		incomplete |= b->of ? !*b->of : b->capacity != 0;
		incomplete |= l->of ? !*l->of || !l->most : l->most || l->shards || l->hard;
		wishes += dp_is_set(&p->spread[i]);
		incomplete |= p->share[i].percent && !p->share[i].nodes;
		misspelt |= dp_is_misspelt(b->of) || dp_is_misspelt(l->of);
		percent += DP_MIN(p->share[i].percent, 101);
	}
	DP_EACH(i, DROVER_MAX_RULES) {
		incomplete |= (p->require[i].shards && !p->require[i].nodes) || (p->prefer[i].shards && !p->prefer[i].nodes);
		wishes += p->prefer[i].nodes != 0;
	}
	if (p->dp_error) return p->dp_error;
	if (wishes > DROVER_MAX_RULES)
		return "policy: want at most 4 spreads, and at most 14 spreads and preferences together";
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

// ---- The terms, evaluated for a snapshot

enum { DP_U32S = 70, DP_U64S = 71, DP_MAX_TERMS = 2 * DROVER_MAX_RULES + 3 * DROVER_MAX_LOADS };

// drover_price needs these after drover_terms has returned.
static drover_snapshot dp_snapshot;
static const drover_policy *dp_policy;

typedef struct {
	const char *kind, *name, *of;
	u64 percent;
	int (*matches)(const drover_node *node);
	u64 (*figure)(const drover_node *node); // without either, the node's weight
	int (*shards)(u32 shard);
	int all_nodes; // and not only the candidates
	int hard;
	const drover_spread *spread;
} dp_term;

// dp_list fills in the terms of a policy, and returns their end.
static dp_term *dp_list(const drover_policy *p, dp_term *t) {
	for (const drover_rule *r = p->require; r < p->require + DROVER_MAX_RULES; r++)
		if (r->nodes) *t++ = (dp_term){"require", r->name, "", 0, r->nodes, 0, r->shards, 1, 0, 0};
	for (const drover_limit *l = p->limit; l < p->limit + DROVER_MAX_LOADS; l++)
		if (l->of) *t++ = (dp_term){"limit", l->name, l->of, 0, 0, l->most, l->shards, l->hard, l->hard, 0};
	for (const drover_spread *d = p->spread; d < p->spread + DROVER_MAX_LOADS; d++)
		if (dp_is_set(d)) *t++ = (dp_term){"spread", d->name, "", 0, 0, 0, d->shards, 1, 0, d};
	for (const drover_rule *r = p->prefer; r < p->prefer + DROVER_MAX_RULES; r++)
		if (r->nodes) *t++ = (dp_term){"prefer", r->name, "", 0, r->nodes, 0, r->shards, 0, 0, 0};
	for (const drover_balance *b = p->balance; b < p->balance + DROVER_MAX_LOADS; b++)
		if (b->of) *t++ = (dp_term){"balance", 0, b->of, 0, 0, b->capacity, 0, 0, 0, 0};
	for (const drover_share *s = p->share; s < p->share + DROVER_MAX_LOADS; s++)
		if (s->nodes) *t++ = (dp_term){"share", 0, "", s->percent, s->nodes, 0, 0, 0, 0, 0};
	return t;
}

// dp_domain returns the 64-bit FNV-1a hash of a node's domain.
static u64 dp_domain(const drover_spread *d, const drover_node *node) {
	drover_text text = d->by ? d->by(node) : node->name;
	u64 hash = 14695981039346656037ull;
	DP_EACH(i, text.len) hash = (hash ^ text.at[i]) * 1099511628211ull;
	return hash;
}

// dp_put_term writes into memory that is all zeros.
static u8 *dp_put_term(u8 *w, const dp_term *t) {
	const drover_snapshot *s = &dp_snapshot;
	u32 shards = s->owners.count, (*group)(u32) = t->spread ? t->spread->group : 0;
	w = drover_put(w, DROVER_MAP, 5 + (t->shards != 0) + (t->hard != 0) + (group != 0));
	if (t->hard) w = drover_put_text(w, "hard"), *w++ = DROVER_TRUE;
	if (group) {
		w = drover_put(drover_put(drover_put_text(w, "groups"), DROVER_TAG, DP_U32S), DROVER_BYTES, 4 * shards);
		DP_EACH(shard, shards) {
			u32 number = group(shard);
			__builtin_memcpy(w, &number, 4), w += 4;
		}
	}
	w = drover_put_text(drover_put_text(w, "kind"), t->kind);
	w = drover_put_text(drover_put_text(w, "name"), t->name ? t->name : "");
	w = drover_put_text(drover_put_text(w, "of"), t->of);
	w = drover_put(drover_put_text(w, "percent"), DROVER_UINT, t->percent);
	w = drover_put(drover_put(drover_put_text(w, "nodes"), DROVER_TAG, DP_U64S), DROVER_BYTES, 8 * s->node_count);
	DP_EACH(k, t->all_nodes ? s->node_count : s->candidate_count) {
		u32 n = t->all_nodes ? k : s->candidates[k];
		const drover_node *node = &s->nodes[n];
		u64 figure = t->matches ? t->matches(node) != 0 : t->figure ? t->figure(node) : DP_MAX(node->weight, 1);
		((drover_u64 *)w)[n].v = t->spread ? dp_domain(t->spread, node) : figure;
	}
	w += 8 * s->node_count;
	if (!t->shards) return w;
	w = drover_put(drover_put_text(w, "shards"), DROVER_BYTES, (shards + 7) / 8);
	DP_EACH(shard, shards) if (t->shards(shard)) w[shard / 8] |= (u8)(1 << shard % 8);
	return w + (shards + 7) / 8;
}

DROVER_EXPORT("drover_terms") u64 dp_terms(u32 ptr, u32 len) {
	const drover_snapshot *s = &dp_snapshot;
	drover_policy *p = DP_ZEROS(drover_policy, 1);
	const char *error = drover_read(&dp_snapshot, ptr, len, 0);
	if (error || (error = dp_read(p, s->config))) return drover_failure(error);
	dp_term terms[DP_MAX_TERMS], *end = dp_list(p, terms);
	u64 room = 96;
	for (const dp_term *t = terms; t < end; t++)
		room += 96 + drover_room(t->name ? t->name : "") + drover_room(t->of) + 8 * s->node_count +
			(t->shards ? s->owners.count / 8 : 0) + (t->spread ? 4 * s->owners.count : 0);
	u8 *out = DP_ZEROS(u8, room), *w = drover_put(out, DROVER_MAP, 4);
	w = drover_put(drover_put_text(w, "budget"), DROVER_UINT, p->budget);
	w = drover_put(drover_put_text(w, "tolerance"), DROVER_UINT, p->tolerance);
	w = drover_put_text(w, "priced");
	*w++ = p->price ? DROVER_TRUE : DROVER_FALSE;
	w = drover_put(drover_put_text(w, "terms"), DROVER_ARRAY, (u64)(end - terms));
	for (const dp_term *t = terms; t < end; t++) w = dp_put_term(w, t);
	dp_policy = p;
	return drover_answer(out, w);
}

DROVER_EXPORT("drover_price") u64 dp_price(u32 shard, u32 to) { return dp_policy->price(&dp_snapshot, shard, to); }

#ifdef __cplusplus
}
#endif

#endif
