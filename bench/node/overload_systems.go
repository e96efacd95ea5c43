package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"

	goclient "github.com/droverhq/drover/client"
	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/service"
)

const (
	documentSize    = 4096
	serviceCapacity = 200 // turns a second
	lightShards     = 12
	memoryLimit     = 512 // MiB
)

// overloadTarget is a cluster under overload.
type overloadTarget interface {
	deployment
	heavy(ctx context.Context, n int) error
	light(ctx context.Context, n int) error
	operate(ctx context.Context, n int) error
	vitals() (vitals, error)
	peakMemory() int
}

// vitals are what the metrics of a cluster say about its stability. All but underReplicated only grow.
type vitals struct {
	term, lapsed, suspended, copied, refused float64
	underReplicated                          float64
}

// droverTarget has a light type beside the loaded one. The light type and the operator have their own connections.
type droverTarget struct {
	droverCluster
	messages     []json.RawMessage
	loads, sides [clusterSize]plainPool
}

func newDroverTarget(program string, plain bool) *droverTarget {
	const replicas = "persistence = \"embedded\"\nstandby = 2\nmin_replicas = 2"
	c := &droverTarget{droverCluster: droverCluster{
		workload: workload{size: documentSize}, program: program, shards: defaultShards, others: lightShards,
		config: []string{
			replicas, "[[type]]", `name = "light"`, builtInEntity, `strategy = "builtin:leastshard"`,
			`place = "eager"`, fmt.Sprint("shards = ", lightShards), replicas,
		},
	}}
	if !plain {
		c.options = &goclient.Config{DisableAutoKeys: true}
	}
	for range 1021 {
		c.messages = append(c.messages, json.RawMessage(c.message()))
	}
	return c
}

// serveSlowly makes the loaded type a service in this process. It sleeps instead of computing, so its capacity does
// not depend on the machine.
func (c *droverTarget) serveSlowly() (stop func(), err error) {
	const cost = time.Second / serviceCapacity
	type total struct {
		Value int64 `json:"value"`
	}
	var mu sync.Mutex
	var free time.Time
	add := func(t *total, _ *durable.Turn, n int64) (int64, error) {
		mu.Lock()
		if earliest := time.Now().Add(-cost); free.Before(earliest) { // makes up for a sleep that ended late
			free = earliest
		}
		free = free.Add(cost)
		ends := free
		mu.Unlock()
		time.Sleep(time.Until(ends))
		t.Value += n
		return t.Value, nil
	}
	handler, err := service.NewHandler(durable.New("counter", durable.Options[total]{},
		durable.On(durable.Command[total, int64, int64]{Name: "add"}, add)))
	if err != nil {
		return nil, err
	}
	web := httptest.NewServer(handler)
	c.messages = []json.RawMessage{json.RawMessage(addMessage)}
	c.entity, err = httpKeys(web.URL, nil)
	return web.Close, err
}

func (c *droverTarget) start(dir string) error {
	err := c.droverCluster.start(dir)
	for i, d := range c.nodes {
		c.loads[i].address, c.sides[i].address = d.http, d.http
	}
	return err
}

func (c *droverTarget) stop() {
	c.droverCluster.stop()
	for i := range clusterSize {
		c.loads[i].close()
		c.sides[i].close()
	}
}

func (c *droverTarget) heavy(ctx context.Context, n int) error {
	id, message := counterID(rand.IntN(most)), c.messages[n%len(c.messages)]
	if c.client != nil {
		return c.client.Call(ctx, "counter", id, message, nil)
	}
	return c.loads[n%clusterSize].ask(ctx, "counter", id, message)
}

func (c *droverTarget) light(ctx context.Context, n int) error {
	return c.sides[n%clusterSize].ask(ctx, "light", counterID(n%50), []byte(addMessage))
}

func (c *droverTarget) operate(ctx context.Context, n int) error {
	requests := []string{"GET /cluster/members", "POST /cluster/pause", "GET /cluster/members", "POST /cluster/resume"}
	return c.sides[n%clusterSize].do(ctx, nil, func(time.Duration) string { return requests[(n-1)%len(requests)] })
}

func (c *droverTarget) vitals() (v vitals, err error) {
	for _, d := range c.nodes {
		m, err := d.metrics()
		if err != nil {
			return v, err
		}
		v.term = max(v.term, m["drover_term"])
		v.lapsed += m[`drover_coordinator_events_total{kind="lease_lapsed"}`]
		v.suspended += m["drover_shards_suspended_total"]
		v.copied += m["drover_migration_bytes_total"]
		v.refused += m["drover_waiting_refused_total"] + m["drover_overload_refused_total"]
		v.underReplicated += m["drover_shards_under_replicated"]
	}
	return v, nil
}

// etcdTarget gets its light writes and the operator's requests at a follower, and so over another connection.
type etcdTarget struct{ etcdCluster }

func (c *etcdTarget) heavy(ctx context.Context, _ int) error {
	return c.put(ctx, c.leader, rand.IntN(most))
}

func (c *etcdTarget) atFollower(ctx context.Context, method string, request *emptypb.Empty) error {
	return c.conns[(c.leader+1)%clusterSize].Invoke(ctx, "/etcdserverpb."+method, request, &emptypb.Empty{})
}

func (c *etcdTarget) light(ctx context.Context, n int) error {
	return c.atFollower(ctx, "KV/Put", putRequest(fmt.Sprint("light-", n%50), "1"))
}

func (c *etcdTarget) operate(ctx context.Context, _ int) error {
	return c.atFollower(ctx, "Cluster/MemberList", &emptypb.Empty{})
}

func (c *etcdTarget) vitals() (v vitals, err error) {
	for _, address := range c.addresses {
		m, err := scrape(address)
		if err != nil {
			return v, err
		}
		v.term = max(v.term, m["etcd_server_leader_changes_seen_total"])
	}
	return v, nil
}

// peakMemory returns the most MiB that one of the servers has had resident since the last call.
func (all *servers) peakMemory() (peak int) {
	for _, s := range *all {
		dir := fmt.Sprint("/proc/", s.cmd.Process.Pid)
		status, _ := os.ReadFile(dir + "/status") // a server that has exited fails the other measurements
		_, rest, _ := strings.Cut(string(status), "VmHWM:")
		var kib int
		if _, err := fmt.Sscan(rest, &kib); err == nil {
			peak = max(peak, kib>>10)
		}
		_ = os.WriteFile(dir+"/clear_refs", []byte("5"), 0o600) // otherwise the peak is that since the start
	}
	return peak
}
