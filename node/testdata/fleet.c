// A policy that evens out the metric "cost". A worker in the zone "small" has room for a cost of 55.
//
//	clang --target=wasm32 -Os -mbulk-memory -fno-builtin -I ../../plugins-examples/c -c fleet.c -o f.o
//	wasm-ld --no-entry --stack-first -z stack-size=65536 --strip-all f.o -o fleet.wasm
#include "policy.h"

static u64 room(const drover_node *n) { return drover_is(n->zone, "small") ? 55 : ~0ull; }

static void strategy_policy(drover_policy *p) {
	p->balance[0].of = "cost";
	p->limit[0] = (drover_limit){"cost", room, 0, "memory", 1};
}
