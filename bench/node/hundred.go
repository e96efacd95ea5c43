package main

import (
	"errors"
	"time"
)

// hundredNodes measures a cluster of 100 nodes with the default timeouts, of which three coordinate.
func (f *fleet) hundredNodes(what string, out table) (err error) {
	const nodes, coordinators, killed = 100, 3, 10
	addresses, err := freeAddresses(nodes)
	if err != nil {
		return err
	}
	f.founders = addresses[:coordinators]
	for i, gossip := range addresses {
		f.computeOnly = i >= coordinators
		d, err := f.add(gossip)
		if err == nil && f.computeOnly { // they share two processors, so they start in turn
			_, err = d.ready()
		}
		if err != nil {
			return err
		}
	}
	share := f.shards/nodes - 2
	balanced, err := f.wait(time.Now(), func(hosted []int) (done, want int) {
		for _, n := range hosted {
			done += min(n, share)
		}
		return done, share * nodes
	})
	if err != nil {
		return err
	}
	out.step(what+": balanced after the last join", balanced, 0)
	if err := f.idleTogether(what, out); err != nil {
		return err
	}

	dead := fleet{nodes: f.nodes[nodes-killed:]}
	f.nodes = f.nodes[:nodes-killed]
	began := time.Now()
	err = dead.end()
	replaced, errWait := f.wait(began, func(hosted []int) (int, int) { return sum(hosted), f.shards })
	out.step(what+": the shards of ten killed nodes are served", replaced, 0)
	return errors.Join(err, errWait)
}

// idleTogether measures the mean processor time of idle nodes, and their total memory.
func (f *fleet) idleTogether(what string, out table) error {
	total := func() (cpu, memory float64, err error) {
		for _, d := range f.nodes {
			m, errNode := d.metrics()
			cpu, memory = cpu+m["process_cpu_seconds_total"], memory+m["process_resident_memory_bytes"]
			err = errors.Join(err, errNode)
		}
		return cpu, memory, err
	}
	time.Sleep(loneSpan)
	before, _, errBefore := total()
	began := time.Now()
	time.Sleep(loneSpan)
	after, memory, err := total()
	out.figure(what+": idle, mean % of a processor", 100*(after-before)/time.Since(began).Seconds()/
		float64(len(f.nodes)), 0)
	out.figure(what+": memory of all nodes, MiB", memory/(1<<20), 0)
	return errors.Join(errBefore, err)
}
