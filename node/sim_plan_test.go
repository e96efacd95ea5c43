package node

import (
	"context"
	"flag"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

var (
	planFirst    = flag.Uint64("plan.seed", 1, "the first seed of TestPlanComesTrue")
	planStrategy = flag.String("plan.strategy", "../plugins-examples/rust/capacity.wasm", "of TestPlanComesTrue")
	planSeeds    = flag.Uint64("plan.seeds", 2, "how many seeds TestPlanComesTrue runs")
)

const (
	planShards = 60
	planBytes  = 16 << 10        // of each shard
	planRows   = 8               // entities of each shard, so that a copy takes several pieces
	planEvery  = 2 * time.Second // between two messages to a shard
)

// Each seed plans a change to a cluster of real nodes, makes that change, and compares the outcome with the plan.
func TestPlanComesTrue(t *testing.T) {
	for i := range *planSeeds {
		seed := *planFirst + i
		bubble.Run(t, fmt.Sprint("seed=", seed), func(t *testing.T) {
			p := &plannedCluster{simulation: newSimulation(t, seed)}
			defer p.stopCluster()
			defer p.clients.Wait()
			defer p.abort()
			p.start()
			p.compare(p.chooseChange())
		})
	}
}

// plannedCluster has one type. Its first node is never lost.
type plannedCluster struct {
	*simulation
	replicas int
	first    *Node
	ids      [planShards][]string
	clients  sync.WaitGroup
}

func (p *plannedCluster) start() {
	size, zones := 4+p.rand.IntN(3), 2+min(p.rand.IntN(4), 1)
	p.replicas = 1 + p.rand.IntN(3)
	minimum := min(p.replicas, 1+p.rand.IntN(2))
	p.t.Logf("%d nodes, %d zones, %d replicas, min_replicas %d", size, zones, p.replicas, minimum)
	p.configure = func(i int, c *Config) {
		c.Zone, c.Migration.ReplaceAfter, c.Types = fmt.Sprint("z", i%zones), 10*time.Second, c.Types[:1]
		c.Migration.Rate = 10 * planBytes / planRows
		t := &c.Types[0]
		t.Name, t.Entity, t.URL, t.KeySeparator, t.Shards = "kv", "kv", "", "", planShards
		t.Standby, t.MinReplicas, t.Strategy = p.replicas-1, minimum, *planStrategy
	}
	p.startCluster(size)
	p.first = p.machines[0].process.Load().Node
	p.sleep(3 * time.Second)
	for i := range 10 * planRows * planShards {
		if ids := &p.ids[sharding.ShardOf(fmt.Sprint(i), planShards)]; len(*ids) < planRows {
			*ids = append(*ids, fmt.Sprint(i))
		}
	}
	for shard := range p.ids {
		p.await("a write", time.Minute, func(context.Context) error { return p.write(p.ids[shard][0]) })
		p.clients.Go(func() { p.send(p.ids[shard]) })
		p.sleep(planEvery / planShards)
	}
	p.sleep(planRows * planEvery)
	p.awaitRest()
}

// send fills a shard and then reads it, at a steady rate. Messages fail while the shard is down.
func (p *plannedCluster) send(ids []string) {
	sleepIn(p.ctx, planEvery/2) // or the first write would raise the average
	for i := 1; sleepIn(p.ctx, planEvery); i++ {
		if i < len(ids) {
			_ = p.write(ids[i])
		} else {
			_ = p.ask(ids[0], `{"get":true}`)
		}
	}
}

func (p *plannedCluster) ask(id, message string) error {
	ctx, cancel := context.WithTimeout(p.ctx, 3*time.Second)
	defer cancel()
	payload := append([]byte{byte(sharding.FormatJSON)}, message...)
	_, err := p.first.data.Ask(ctx, "kv", id, payload, protocol.Command{})
	return err
}

func (p *plannedCluster) write(id string) error {
	return p.ask(id, `{"put":"`+strings.Repeat("x", planBytes/planRows)+`"}`)
}

// awaitRest returns once the shard map has not changed for longer than a lease and replace_after.
func (p *plannedCluster) awaitRest() {
	var last sharding.Revision
	for quiet, waited := 0, 0; quiet < 20; quiet, waited = quiet+1, waited+1 {
		require.Less(p.t, waited, 600, "shards keep moving")
		p.sleep(time.Second)
		if _, revision := p.first.data.Records("kv"); revision != last {
			last, quiet = revision, 0
		}
	}
}

// chooseChange returns a request, and the function that makes its change. That reports whether the cluster accepts it.
func (p *plannedCluster) chooseChange() (r spec.PlanRequest, change func() bool) {
	others, api := slices.Clone(p.machines[1:]), p.machines[0].api
	p.rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	victims, term := others[:1], others[0].name
	switch p.rand.IntN(3) {
	case 0:
		victims, term = others[:2], term+","+others[1].name
	case 1:
		victims, term = slices.DeleteFunc(others, func(m *simMachine) bool { return m.cfg.Zone != "z1" }), "zone=z1"
	}
	switch p.seed % 5 {
	case 0:
		rule := spec.SetRuleRequest{Type: "kv", Rule: protocol.RuleRequire, Value: "zone!=z1"}
		return spec.PlanRequest{Set: []spec.PlanSetting{{Name: "type.kv.require", Value: rule.Value}}}, func() bool {
			_, err := client.Call(p.ctx, api, spec.SetRule, rule)
			return err == nil
		}
	case 1, 3:
		return spec.PlanRequest{Drain: []string{term}}, func() bool {
			var drain spec.DrainNodesRequest
			for _, m := range victims {
				drain.Nodes = append(drain.Nodes, sharding.NodeID(m.name))
			}
			return client.Do(p.ctx, api, spec.DrainNodes, drain) == nil
		}
	}
	return spec.PlanRequest{Lose: []string{term}}, func() bool {
		var exits []func()
		for _, m := range victims {
			exits = append(exits, m.crash(false))
		}
		for _, wait := range exits {
			p.clients.Go(wait)
		}
		return true
	}
}

// replicaZones returns the zone of each running in-sync replica of a shard.
func (p *plannedCluster) replicaZones(shard int) (zones []string) {
	r := p.first.data.Record("kv", sharding.ShardID(shard))
	for _, m := range p.first.peers.Registered() {
		runs := p.machines[m.Member.Node[0]-'a'].process.Load() != nil
		if runs && (r.Owner == m.Member || r.Copies.Has(m.Info.Store)) {
			zones = append(zones, m.Info.Zone)
		}
	}
	return zones
}

// sent returns the bytes of snapshots that the running nodes have sent.
func (p *plannedCluster) sent() map[string]int64 {
	sent := map[string]int64{}
	for _, m := range p.machines {
		if process := m.process.Load(); process != nil {
			sent[m.name] = process.copies.Sent()
		}
	}
	return sent
}

// observe makes a change, and returns the verdict that the cluster then deserves.
func (p *plannedCluster) observe(change func() bool) string {
	distinct := func(zones []string) int { return len(slices.Compact(slices.Sorted(slices.Values(zones)))) }
	var zonesBefore [planShards]int
	for shard := range p.ids {
		zonesBefore[shard] = distinct(p.replicaZones(shard))
	}
	unsafe, degraded := !change(), false
	for shard := range p.ids {
		unsafe = unsafe || len(p.replicaZones(shard)) < p.machines[0].cfg.Types[0].MinReplicas
	}
	p.awaitRest()
	for shard := range p.ids {
		zones := p.replicaZones(shard)
		unsafe = unsafe || p.write(p.ids[shard][0]) != nil
		degraded = degraded || len(zones) < p.replicas || distinct(zones) < zonesBefore[shard]
	}
	switch {
	case unsafe:
		return spec.PlanUnsafe
	case degraded:
		return spec.PlanDegraded
	}
	return spec.PlanSafe
}

func (p *plannedCluster) compare(r spec.PlanRequest, change func() bool) {
	t := p.t
	_, revision := p.first.data.Records("kv")
	plan, err := client.Call(p.ctx, p.machines[len(p.machines)-1].api, spec.Plan, r)
	require.NoError(t, err)
	_, unchanged := p.first.data.Records("kv")
	require.Equal(t, revision, unchanged)
	saved, err := client.Get(p.ctx, p.machines[0].api, spec.PlanState)
	require.NoError(t, err)
	require.Len(t, saved.Modules, strings.Count(*planStrategy, ".wasm"), "a saved state has the active module")

	before, copied := p.sent(), 0.0
	verdict := p.observe(change)
	for name, sent := range p.sent() {
		copied += float64(sent - before[name])
	}
	require.Equal(t, verdict, plan.Verdict, "%+v", plan.Findings)
	require.Equal(t, slices.ContainsFunc(p.machines, (*simMachine).leads), plan.Quorum)
	var worstRate float64
	for _, n := range plan.Nodes {
		var rate float64
		for shard := range sharding.ShardID(planShards) {
			if plan.Quorum && p.first.data.Record("kv", shard).Owner.Node == n.Name {
				rate += 1 / planEvery.Seconds()
			}
		}
		worstRate = max(worstRate, deviation(rate, n.After.Rate))
	}
	bytes := deviation(copied, float64(plan.CopyBytes))
	t.Logf("lose %v, drain %v, set %v: %s; copies %.0f, planned %d; deviation of bytes %.3f, of load %.3f", r.Lose,
		r.Drain, r.Set, verdict, copied/planBytes, plan.CopyBytes/planBytes, bytes, worstRate)
	assert.LessOrEqual(t, bytes, 0.1, "bytes to copy")
	assert.LessOrEqual(t, worstRate, 0.1, "load of a node")
}

func deviation(actual, planned float64) float64 { return math.Abs(planned-actual) / max(actual, 1) }
