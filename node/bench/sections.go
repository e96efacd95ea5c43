package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
)

var messages = []load{
	{Entities: 1, Callers: 1},
	{Entities: 1, Callers: 64},
	{Entities: 1, Callers: 256},
	{Entities: most, Callers: 1},
	{Entities: most, Callers: 64},
	{Entities: most, Callers: 256},
	{Tell: true, Entities: 1, Callers: 1},
	{Tell: true, Entities: 1, Callers: 64},
	{Tell: true, Entities: most, Callers: 1},
	{Tell: true, Entities: most, Callers: 64},
}

// anotherNode compares Drover with and without TLS with protoactor-go's remote, which has none by default.
func anotherNode(o options, out table) (err error) {
	loads := o.loads("another node", messages)
	if len(loads) == 0 {
		return nil
	}
	dir, err := os.MkdirTemp("", "drover-bench")
	if err != nil {
		return err
	}
	var all []*contestant
	defer func() { err = errors.Join(err, endAll(all), os.RemoveAll(dir)) }()
	for _, tls := range []bool{true, false} {
		c, err := twoNodes(dir, tls)
		if err != nil {
			return err
		}
		c.profiles = o.profiles
		all = append(all, c)
	}
	host, err := launch("remote", settings{})
	if err != nil {
		return err
	}
	caller, err := launch("remote", settings{Address: host.address})
	if err != nil {
		return errors.Join(err, host.end())
	}
	all = append(all, &contestant{name: "protoactor-go", caller: caller, host: host})

	results, err := contests(loads, o.rounds, all)
	if err != nil {
		return err
	}
	for i, c := range all[:2] {
		text := "Both sides are two processes on loopback, the second of which has the entities."
		goals := goals{ask: 2.5, tell: 2.5, p50: -0.7}
		if i == 1 { // the targets are those of nodes as they run between machines
			goals.ask, goals.tell, goals.p50 = 0, 0, 0
		}
		out.head("Entities on another node, "+c.name, "protoactor-go remote, without TLS", text)
		for j, l := range loads {
			out.load(l, results[j][i], results[j][2], goals)
		}
	}
	return nil
}

// oneProcess compares entities whose callers are on the same node.
func oneProcess(o options, out table) (err error) {
	loads := o.loads("one process", messages)
	if len(loads) == 0 {
		return nil
	}
	dir, err := os.MkdirTemp("", "drover-bench")
	if err != nil {
		return err
	}
	var all []*contestant
	defer func() { err = errors.Join(err, endAll(all), os.RemoveAll(dir)) }()
	ours, err := launchNode(dir, nodeFile{name: "alone", roles: []string{"coordinator", "host"}})
	if err != nil {
		return err
	}
	all = append(all, &contestant{name: "Drover in one process", caller: ours, profiles: o.profiles})
	theirs, err := launch("virtual", settings{})
	if err != nil {
		return err
	}
	all = append(all, &contestant{name: "protoactor-go", caller: theirs})
	results, err := contests(loads, o.rounds, all)
	if err != nil {
		return err
	}
	out.head("Entities in the same process", "protoactor-go virtual actors",
		"Its cluster has one member, and its provider for tests, which has no part in messages.")
	for j, l := range loads {
		out.load(l, results[j][0], results[j][1], goals{ask: 1.5, tell: 1.5})
	}
	return nil
}

// overHTTP compares POST /entities/counter/x with the least that a Go program can do for it.
func overHTTP(o options, out table) (err error) {
	loads := o.loads("HTTP", []load{{Entities: 1, Callers: 1}, {Entities: 1, Callers: 64}})
	if len(loads) == 0 {
		return nil
	}
	dir, err := os.MkdirTemp("", "drover-bench")
	if err != nil {
		return err
	}
	var all []*contestant
	defer func() { err = errors.Join(err, endAll(all), os.RemoveAll(dir)) }()
	ours, err := launchNode(dir, nodeFile{name: "alone", roles: []string{"coordinator", "host"}})
	if err != nil {
		return err
	}
	theirs, err := launch("plain server", settings{})
	if err != nil {
		return errors.Join(err, ours.end())
	}
	_, web, _ := strings.Cut(ours.address, " ")
	for _, c := range []*contestant{
		{name: "Drover over HTTP", host: ours, profiles: o.profiles},
		{name: "net/http", host: theirs},
	} {
		address := c.host.address
		if c.host == ours {
			address = web
		}
		if c.caller, err = launch("client", settings{Address: address}); err != nil {
			return err
		}
		all = append(all, c)
	}
	results, err := contests(loads, o.rounds, all)
	if err != nil {
		return err
	}
	out.head("HTTP: POST /entities/counter/x", "net/http, a map and a mutex",
		"One client for both, whose connections are kept alive.")
	for j, l := range loads {
		ours, theirs := results[j][0], results[j][1]
		what := fmt.Sprintf("%d connections", l.Callers)
		if l.Callers == 1 {
			what = "1 connection"
		}
		row := func(quantity string, b bound, f func(turn) float64) {
			our, their, ratio := of(ours, theirs, f)
			out.row(what+": "+quantity, our, their, ratio, b)
		}
		row("requests a second", 0.8, func(t turn) float64 { return t.rate })
		row("p50, µs", 0, func(t turn) float64 { return t.p50 })
		row("p99, µs", 0, func(t turn) float64 { return t.p99 })
		row("processor time of the server a request, µs", 0, func(t turn) float64 { return t.hostCPU })
	}
	return nil
}

func contests(loads []load, rounds int, all []*contestant) (results [][][]turn, err error) {
	for _, c := range all {
		if err := c.prepare(); err != nil {
			return nil, fmt.Errorf("%s: %w", c.name, err)
		}
	}
	for _, l := range loads {
		turns, err := contest(l, rounds, all...)
		if err != nil {
			return nil, err
		}
		results = append(results, turns)
	}
	fmt.Fprintln(os.Stderr)
	return results, nil
}

// goals are the targets of a section.
type goals struct{ ask, tell, p50 bound }

// load writes what came of one load. Of a single caller the time of an answer counts, of many how much is done.
func (t table) load(l load, ours, theirs []turn, g goals) {
	row := func(quantity string, b bound, f func(turn) float64) {
		our, their, ratio := of(ours, theirs, f)
		t.row(l.String()+": "+quantity, our, their, ratio, b)
	}
	rate := g.ask
	switch {
	case l.Tell:
		rate = g.tell
	case l.Callers == 1 && g.p50 != 0:
		rate = 0
	}
	row("a second", rate, func(t turn) float64 { return t.rate })
	if !l.Tell {
		row("p50, µs", g.p50, func(t turn) float64 { return t.p50 })
		row("p99, µs", 0, func(t turn) float64 { return t.p99 })
		row("p99.9, µs", 0, func(t turn) float64 { return t.p999 })
		row("longest, µs", 0, func(t turn) float64 { return t.longest })
	}
	row("processor time, µs", 0, func(t turn) float64 { return t.cpu })
}
