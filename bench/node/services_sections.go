package main

import "slices"

// section is a group of sides that take turns with the same loads.
type section struct {
	name    string // for -only
	title   string
	text    string
	loads   []load
	pairs   []pair
	latency bool // the ratios are of median latency, not of throughput
}

// pair is one comparison.
type pair struct {
	ours, theirs *side
	targets      []bound // by load of the section
	selector     *side   // whose name -only matches; ours if nil
	loads        []load  // those that -only selects
}

// spread is the number of counters that a side uses.
const spread = 256

var counterLoads = []load{{Entities: 1, Callers: 1}, {Entities: 1, Callers: 64}, {Entities: spread, Callers: 64}}

var serviceSections = []section{{
	name:  "counters",
	title: "Counters as services",
	text:  "Each side has one server. Each caller has an HTTP connection, and waits for the reply before its next add.",
	loads: counterLoads,
	pairs: []pair{
		{ours: typeScript, theirs: builtIn, targets: []bound{0.5, 0.6, 0.4}},
		{ours: python, theirs: builtIn, targets: []bound{0.5, 0.6, 0.4}},
		{ours: smallModule, theirs: builtIn, targets: []bound{0.8, 0.8, 0.7}},
		{ours: goModule, theirs: builtIn, targets: []bound{0.6, 0.6, 0.25}},
		{ours: typeScript, theirs: workerd, targets: []bound{0, 2.5, 2.5}, selector: workerd},
		{ours: typeScript, theirs: restate, targets: []bound{0, 2.5, 2.5}, selector: restate},
	},
}, {
	name:  "logs",
	title: "Appending to a log",
	text:  "Each add appends a message of 200 bytes to one room: to its log, or to a table of the Durable Object.",
	loads: counterLoads[:2],
	pairs: []pair{
		{ours: longChat, theirs: chat, targets: []bound{0.84, 0.84}}, // at most 20 % more time
		{ours: chat, theirs: workerdChat, targets: []bound{0, 2}, selector: workerdChat},
	},
}, {
	name:  "shadow",
	title: "The cost of a shadow",
	text:  "The shadow is a second process with the same code.",
	loads: counterLoads,
	pairs: []pair{{ours: shadowed, theirs: typeScript, targets: []bound{0.9, 0.9, 0.9}}},
}, {
	name:  "routing",
	title: "Routing in the client",
	text: "The Go client calls built-in counters on three nodes without standbys, and knows all three addresses. " +
		"The forwarding client has `DisableRouting`.",
	loads: []load{{Entities: spread, Callers: 1}, {Entities: spread, Callers: 64}},
	pairs: []pair{{ours: routing, theirs: forwarding, targets: []bound{1.2, 1.2}}},
}, {
	name:  "watch",
	title: "Watching",
	text: "The time from sending an add until a watcher has the new value, against the time of an ask to a counter " +
		"that nobody watches.",
	loads: []load{{Entities: 1, Callers: 1}},
	pairs: []pair{
		{ours: watched(*builtIn), theirs: builtIn, targets: []bound{-2}},
		{ours: watched(*typeScript), theirs: typeScript, targets: []bound{-2}},
	},
	latency: true,
}, {
	name:  "pipeline",
	title: "Many calls in flight",
	text: "Callers share one Go client, which calls built-in counters, or one connection to Redis. Without keys " +
		"(`DisableAutoKeys`) an add cannot be retried safely, as in Redis.",
	loads: []load{{Entities: 1, Callers: mostCallers}, {Entities: spread, Callers: mostCallers}},
	pairs: []pair{
		{ours: withoutKeys, theirs: pipelinedRedis, targets: []bound{0.6, 0.6}},
		{ours: withKeys, theirs: pipelinedRedis, targets: []bound{0.6, 0.6}},
	},
}}

// sides lists each side of the section's pairs once.
func (c section) sides() (all []*side) {
	for _, p := range c.pairs {
		for _, d := range []*side{p.theirs, p.ours} {
			if !slices.Contains(all, d) {
				all = append(all, d)
			}
		}
	}
	return all
}

// with leaves out the pairs for which a load is not selected.
func (c section) with(l load) section {
	c.pairs = slices.DeleteFunc(slices.Clone(c.pairs), func(p pair) bool { return !slices.Contains(p.loads, l) })
	return c
}
