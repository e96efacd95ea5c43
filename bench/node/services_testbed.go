package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
)

// testbed has the processes of one section.
type testbed struct {
	*services
	section  string
	servers  servers
	closers  []func() error
	clusters map[string]*nodeGroup // by name
	started  int                   // sides
}

// nodeGroup is one or more Drover nodes with a type named counter on the embedded store.
type nodeGroup struct {
	nodes    []*daemon
	embedded []*process // with -profiles, which the stock binary cannot write
}

// start starts a side, waits until it serves, and adds to each of its counters once.
func (b *testbed) start(d *side) (*runner, error) {
	r := &runner{side: d, first: b.started * spread}
	b.started++
	if b.profiles != "" {
		r.profiles = filepath.Join(b.profiles, b.section+"-")
	}
	before := len(b.servers)
	err := d.start(b, r)
	if err == nil {
		// Reads can be repeated without changing the count.
		err = await(0, r.verify)
	}
	if err == nil {
		err = load{Entities: spread, Callers: 64}.wake(r)
	}
	for _, s := range b.servers[before:] {
		if err != nil {
			err = s.explain(err)
		}
	}
	return r, err
}

// settle waits until the nodes have finished their work after the start, such as compiling modules.
func (b *testbed) settle() error {
	var mu sync.Mutex
	var wg sync.WaitGroup
	var errs []error
	for _, c := range b.clusters {
		for _, d := range c.nodes {
			wg.Go(func() {
				err := d.settled()
				mu.Lock()
				defer mu.Unlock()
				errs = append(errs, err)
			})
		}
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (b *testbed) stop() (err error) {
	for _, closer := range slices.Backward(b.closers) {
		err = errors.Join(err, closer())
	}
	b.servers.stop()
	return err
}

// launch starts a process with further environment variables.
func (b *testbed) launch(env []string, args ...string) error {
	s := &server{args: args, env: env, log: filepath.Join(b.dir, fmt.Sprintf("%s-%d.log", b.section, len(b.servers)))}
	b.servers = append(b.servers, s)
	return s.start()
}

// serve starts a service that takes its address from HOST and PORT, and returns its URL.
func (b *testbed) serve(env []string, args ...string) (string, error) {
	addresses, err := freeAddresses(1)
	if err != nil {
		return "", err
	}
	host, port, err := net.SplitHostPort(addresses[0])
	if err != nil {
		return "", err
	}
	return "http://" + addresses[0], b.launch(append(env, "HOST="+host, "PORT="+port), args...)
}

// cluster returns the cluster of a name, and starts it if this is its first use. keys then returns the lines of
// node.toml that define the entity.
func (b *testbed) cluster(name string, size int, keys func(*testbed) (string, error)) (*nodeGroup, error) {
	if c := b.clusters[name]; c != nil {
		return c, nil
	}
	entity, err := keys(b)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(b.dir, "cluster")
	if err != nil {
		return nil, err
	}
	founders, err := freeAddresses(size)
	if err != nil {
		return nil, err
	}
	c := &nodeGroup{}
	for i, gossip := range founders {
		d, err := newDaemonOf(entity, b.program, dir, fmt.Sprint("n", i), gossip, founders, defaultShards,
			`persistence = "embedded"`, "standby = 0")
		if err != nil {
			return nil, err
		}
		c.nodes = append(c.nodes, d)
		if err := b.startNode(c, d); err != nil {
			return nil, err
		}
	}
	b.clusters[name] = c
	return c, await(0, c.healthy)
}

func (b *testbed) startNode(c *nodeGroup, d *daemon) error {
	if b.profiles == "" {
		return b.launch(nil, b.program, "run", "--config", d.file)
	}
	p, err := launch("drover", settings{Config: d.file})
	if err != nil {
		return err
	}
	c.embedded = append(c.embedded, p)
	b.closers = append(b.closers, func() error {
		err := p.cmd.Process.Kill() // a graceful stop would hand off the shards
		_ = p.cmd.Wait()            // reports the signal
		return err
	})
	return nil
}

// healthy returns nil once all shards run, spread over all nodes.
func (c *nodeGroup) healthy() error {
	var running float64
	for _, d := range c.nodes {
		m, err := d.metrics()
		if err != nil {
			return err
		}
		if share := defaultShards / len(c.nodes); int(m["drover_shards"]) < share-share/10 {
			return fmt.Errorf("node %s runs %g of %d shards", d.name, m["drover_shards"], defaultShards)
		}
		running += m["drover_shards"]
	}
	if running != defaultShards {
		return fmt.Errorf("%g of %d shards run", running, defaultShards)
	}
	return nil
}
