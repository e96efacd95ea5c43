// Uses what ordinary code does: text, sorting, time, chance, and a stack that overflows on purpose.
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "drover.h"

static const drover_config_key keys[] = {{"panic", "bool", "ends each call", 0, 0}};
static const drover_description strategy_description = {"ordinary", "1", "Shards go round the nodes of the zones, in the order of their names.", keys, 1};

typedef struct { char zone[32]; u32 node; } place;

static int by_zone(const void *a, const void *b) {
	const place *x = (const place *)a, *y = (const place *)b;
	int zones = strcmp(x->zone, y->zone);
	return zones ? zones : (int)x->node - (int)y->node;
}

static const char *strategy_configure(drover_value config) {
	int panic;
	return drover_config_bool(config, "panic", 0, &panic);
}

static const char *strategy_allocate(const drover_snapshot *s, u32 *homes) {
	drover_placement p = drover_place(s);
	place *order = (place *)malloc(s->candidate_count * sizeof *order);
	if (!order) return "out of memory";
	for (u32 i = 0; i < s->candidate_count; i++) {
		drover_text zone = s->nodes[s->candidates[i]].zone;
		snprintf(order[i].zone, sizeof order[i].zone, "%.*s", (int)zone.len, (const char *)zone.at);
		order[i].node = s->candidates[i];
	}
	qsort(order, s->candidate_count, sizeof *order, by_zone);
	for (u32 i = 0; i < s->shards.count; i++) {
		u32 shard = drover_at(s->shards, i);
		homes[i] = drover_kept(&p, shard);
		if (homes[i] == DROVER_FREE) homes[i] = s->candidate_count ? order[shard % s->candidate_count].node : DROVER_NONE;
	}
	char when[32];
	time_t now = time(0);
	strftime(when, sizeof when, "%Y-%m-%d", gmtime(&now));
	srand((unsigned)s->seed);
	printf("%u shards on %u nodes, %.2f each, at %s, %d whole\nunfinished", s->shards.count, s->candidate_count, s->shards.count / (s->candidate_count + 1e-9), when, rand() >= 0);
	free(order);
	return 0;
}

__attribute__((noinline)) static int too_deep(int n) {
	volatile char frame[1000];
	memset((char *)frame, n, sizeof frame);
	return n ? too_deep(n - 1) + frame[n % 1000] : 0;
}

static const char *strategy_rebalance(const drover_snapshot *s, drover_plan *plan) {
	int panic;
	const char *error = drover_config_bool(s->config, "panic", 0, &panic);
	if (error) return error;
	if (panic && s->owners.count > 4) printf("%d\n", too_deep(1200));
	drover_placement p = drover_place(s);
	for (u32 shard = 0; shard < s->owners.count; shard += 7) {
		u32 owner = drover_at(s->owners, shard);
		if (s->candidate_count && owner != DROVER_NONE && owner != s->candidates[0] && drover_movable(&p, shard)) drover_move(plan, shard, s->candidates[0], 0);
	}
	return 0;
}
