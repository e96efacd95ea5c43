// Fills a block from malloc, which must not overlap the input.
#include <stdlib.h>
#include <string.h>

#include "drover.h"

static const drover_description strategy_description = {"heap", "1", "", 0, 0};
static char *volatile block;

static const char *strategy_configure(drover_value config) {
	(void)config;
	block = (char *)malloc(200000);
	memset(block, 7, 200000);
	return (void)drover_alloc(100000), NULL;
}

static const char *strategy_allocate(const drover_snapshot *s, u32 *homes) {
	memset(drover_alloc(250000), 0, 250000);
	if (memchr(block, 0, 200000)) return "the block has changed";
	block = (char *)malloc(80000);
	memset(block, 7, 80000);
	homes[0] = 0;
	return s->nodes[0].weight == 100 ? NULL : "the input has changed";
}

static const char *strategy_rebalance(const drover_snapshot *s, drover_plan *plan) { return (void)s, (void)plan, NULL; }
