package node

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/worker"
)

// withPoller is the configuration of a node with a stored type and the worker type poller. It turns on periodic
// rebalances, which give a new worker its share.
func (f *fleet) withPoller(name string) *Config {
	f.rebalancePeriodically()
	c, ty := f.keeping(name), config.DefaultType()
	ty.Name, ty.Entity, ty.Shards = "poller", config.EntityWorker, numShards
	ty.Strategy, ty.Budget, ty.OnFinding = "builtin:leastshard", time.Minute, "enforce"
	ty.Load.Metrics = []string{"cost"}
	c.Types = append(c.Types, ty)
	return c
}

// poller is a worker whose shards cost 10 each.
type poller struct {
	http.RoundTripper
	stop             func()
	sick, cut, fails atomic.Bool  // fails: the next shard that starts
	fragile          atomic.Bool  // shard 7 cuts it off
	stopped          atomic.Int32 // handlers
}

func (p *poller) RoundTrip(r *http.Request) (*http.Response, error) {
	if p.cut.Load() {
		return nil, errors.New("cut off")
	}
	return p.RoundTripper.RoundTrip(r)
}

func (f *fleet) startPoller(name, zone string, edits ...func(*worker.Config)) *poller {
	p := &poller{RoundTripper: bubble.Client(f.t).Transport}
	c := worker.Config{
		Type: "poller", Name: name, Zone: zone, Address: name + ":9000", Tags: map[string]string{"rack": "<r1>"},
		HTTPClient: &http.Client{Transport: p}, Logger: slog.New(slog.DiscardHandler),
		Handle: func(ctx context.Context, s *worker.Shard) error {
			if p.fails.Swap(false) {
				return errors.New("no \x1b[2Jtarget")
			}
			s.SetLoad("cost", 10)
			if s.ID() == 7 && p.fragile.Load() {
				p.cut.Store(true)
			}
			<-ctx.Done()
			p.stopped.Add(1)
			return nil
		},
		Health: func(context.Context) error {
			if p.sick.Load() {
				return errors.New("no database")
			}
			return nil
		},
	}
	for _, m := range f.all() {
		c.Addresses = append(c.Addresses, m.addr.HTTP)
	}
	for _, edit := range edits {
		edit(&c)
	}
	w, err := worker.New(c)
	require.NoError(f.t, err)
	now := reflect.ValueOf(w).Elem().FieldByName("now") // the machine's clock of leases does not follow virtual time
	reflect.NewAt(now.Type(), now.Addr().UnsafePointer()).Elem().Set(reflect.ValueOf(bubble.Clock(f.t)))
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() { defer close(ended); _ = w.Run(ctx) }() // one that is cut off cannot leave
	p.stop = func() { cancel(); <-ended }
	f.t.Cleanup(p.stop)
	return p
}

// awaitPollers waits until the workers, by name, run these numbers of shards.
func (m *member) awaitPollers(t *testing.T, shards ...int) (v spec.WorkerTypeView) {
	t.Helper()
	api := m.api(t)
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		all, err := client.Call(t.Context(), api, spec.Workers, spec.WorkersQuery{})
		require.NoError(c, err)
		require.Len(c, all.Types, 1)
		v = all.Types[0]
		var running []int
		for _, w := range v.Workers {
			running = append(running, w.Shards)
			assert.Zero(c, w.Starting+w.Stopping)
		}
		assert.Equal(c, shards, running)
	}, patience, 10*poll)
	return v
}

func operate[Request, Reply any](t *testing.T, m *member, op spec.Op[Request, Reply], r Request) Reply {
	t.Helper()
	v, err := client.Call(t.Context(), m.api(t), op, r)
	require.NoError(t, err)
	return v
}

// The commands of an operator work on a worker type, through a node that does not lead. One worker has its name.
func TestOperatingWorkers(t *testing.T) { bubble.Test(t, testOperatingWorkers) }

func testOperatingWorkers(t *testing.T) {
	f := newFleetWithBuiltins(t)
	a := f.start(f.withPoller("a"))
	c := f.withPoller("b")
	c.Roles = []string{"compute"}
	b := f.start(c)
	f.settled()
	ctx, api, typ := t.Context(), b.api(t), new(sharding.TypeName("poller"))
	require.Eventually(t, func() bool {
		return strings.Contains(scrape(t, a.addr.HTTP), `drover_shards_unallocated{type="poller"} 12`)
	}, patience, 10*poll, "the alert for shards without an owner needs this")
	_, w1, w2 := f.startPoller("b", "east"), f.startPoller("w1", "east"), f.startPoller("w2", "west")
	b.awaitPollers(t, 4, 4, 4)
	bubble.Sleep(45 * time.Second)

	bubble.Step(t, "views", func(t *testing.T) {
		w := b.awaitPollers(t, 4, 4, 4).Workers[2]
		assert.Equal(t, []string{"w2", "up", "west", "w2:9000", "<r1>"},
			[]string{string(w.Name), w.State, w.Zone, w.Address, w.Tags["rack"]})
		assert.EqualValues(t, 40, w.Metrics["cost"])
		shards := operate(t, b, spec.Shards, spec.TypeQuery{Type: "poller"})
		assert.True(t, shards.Workers)
		assert.Len(t, shards.Regions, 3)
		assert.False(t, slices.ContainsFunc(shards.Shards, func(s spec.ShardView) bool { return s.Stale || s.Local }))
		members := operate(t, b, spec.Members, spec.None{})
		assert.Equal(t, []spec.WorkerCountView{{Type: "poller", Count: 3}}, members.Workers)
		assert.Zero(t, members.Members[1].Shards)
		assert.Empty(t, members.Warnings)
		assert.Len(t, operate(t, b, spec.Health, spec.None{}).Types, 1, "no node has to host it")
		assert.Len(t, operate(t, b, spec.Map, spec.TypeQuery{Type: "poller"}).Homes, numShards)
		assert.Equal(t, sharding.ShardOf("x", numShards),
			operate(t, b, spec.Locate, spec.LocateRequest{Type: "poller", Entity: "x"}).Shard)
		operate(t, b, spec.Replication, spec.None{})
		operate(t, b, spec.Strategies, spec.None{})
		operate(t, b, spec.Load, spec.LoadQuery{Type: "poller", Levels: spec.ByRate})
		_, err := client.Call(ctx, api, spec.Workers, spec.WorkersQuery{Type: "counter"})
		requireProblem(t, err, problem.UnknownType, "not a worker type")
	})
	bubble.Step(t, "no entities", func(t *testing.T) {
		for _, route := range []string{
			"POST /entities/poller/x", "GET /entities/poller", "GET /entities/poller/x/log",
			"GET /entities/poller/x/watch?command=1", "GET /cluster/entities/poller/x",
			"DELETE /cluster/entities/poller/x?accept_data_loss=1",
			"GET /cluster/shards/poller/0/entities", "GET /cluster/stuck?type=poller", "GET /indexes/poller/i",
			"GET /cluster/types/poller/feeds", "GET /cluster/data/poller/export", "GET /cluster/data/poller/versions",
		} {
			method, path, _ := strings.Cut(route, " ")
			var body io.Reader
			if method == http.MethodPost {
				body = strings.NewReader("{}")
			}
			r, err := http.NewRequestWithContext(ctx, method, "http://"+b.addr.HTTP+path, body)
			require.NoError(t, err)
			reply, err := bubble.Client(t).Do(r)
			require.NoError(t, err)
			text, err := io.ReadAll(reply.Body)
			require.NoError(t, errors.Join(err, reply.Body.Close()))
			assert.Contains(t, string(text), "poller is a worker type", route)
		}
		_, err := b.admin.ShardStats(ctx, "poller", 0)
		assert.ErrorIs(t, err, sharding.ErrNoType)
		assert.Error(t, b.DrainType(ctx, "poller"), "it must not drain the worker b")
	})
	bubble.Step(t, "drain", func(t *testing.T) {
		requireProblem(t, client.Do(ctx, api, spec.Drain, spec.DrainRequest{Node: "w1", On: true}),
			problem.UnknownNode, "a worker of poller")
		plan := operate(t, b, spec.Plan, spec.PlanRequest{Drain: []string{"b"}, DrainType: "poller"})
		assert.Equal(t, spec.PlanSafe, plan.Verdict)
		assert.Equal(t, spec.PlanSpreadView{Workers: 2, Fewest: 6, Most: 6}, plan.Workers[0].After)
		operate(t, b, spec.Drain, spec.DrainRequest{Node: "b", Type: typ, On: true})
		assert.Equal(t, spec.WorkerDraining, b.awaitPollers(t, 0, 6, 6).Workers[0].State)
		assert.Empty(t, operate(t, b, spec.Members, spec.None{}).Members[1].DrainingTypes)
		b.awaitEvent(t, events.TypeDrainBegun, "Worker b is draining poller")
		operate(t, b, spec.Drain, spec.DrainRequest{Node: "b", Type: typ})
		b.awaitPollers(t, 4, 4, 4)
	})
	bubble.Step(t, "move, fail and pin", func(t *testing.T) {
		shards := operate(t, b, spec.Shards, spec.TypeQuery{Type: "poller"}).Shards
		shard := shards[slices.IndexFunc(shards, func(s spec.ShardView) bool { return s.Node == "w2" })].Shard
		to := spec.PlaceRequest{Type: "poller", Shard: shard, Node: "w1"}
		w1.fails.Store(true)
		operate(t, b, spec.MoveShard, to)
		b.awaitEvent(t, events.ShardsFailed, "1 shard of poller failed")
		x := operate(t, b, spec.Explain, spec.ShardRequest{Type: "poller", Shard: shard})
		assert.Equal(t, "w1: no  [2Jtarget", string(x.FailedOn)+": "+x.Failure)
		operate(t, b, spec.PinShard, to)
		bubble.Sleep(10 * time.Second)
		x = operate(t, b, spec.Explain, spec.ShardRequest{Type: "poller", Shard: shard})
		assert.True(t, x.IsSettledOn("w1") && x.Pinned == "w1", "%+v", x)
		to.Node = "a"
		requireProblem(t, client.Do(ctx, api, spec.PinShard, to), problem.UnknownNode, "has no worker")
		to.Node = ""
		operate(t, b, spec.PinShard, to)
	})
	bubble.Step(t, "rule", func(t *testing.T) {
		rule := spec.SetRuleRequest{Type: "poller", Rule: "require", Value: "zone=east"}
		assert.Equal(t, []sharding.NodeID{"b", "w1"}, operate(t, b, spec.SetRule, rule).Hosts)
		assert.True(t, b.awaitPollers(t, 6, 6, 0).Workers[2].Forbidden)
		rule.Value = ""
		operate(t, b, spec.SetRule, rule)
		b.awaitPollers(t, 4, 4, 4)
	})
	bubble.Step(t, "a harmful strategy is refused", func(t *testing.T) {
		module, err := os.ReadFile(smallModule(t, "unreachable"))
		require.NoError(t, err)
		_, err = a.admin.Swap(ctx, httpapi.SwapRequest{Type: "poller", Module: module})
		refusal := errorAs[*problem.Error](t, err)
		require.NotEmpty(t, refusal.Findings)
		assert.Equal(t, "failed-call", refusal.Findings[0].Rule)
	})
	bubble.Step(t, "reshard", func(t *testing.T) {
		v := operate(t, b, spec.Reshard, spec.ReshardRequest{Type: "poller", Shards: 9})
		assert.True(t, v.Workers && v.Goal == 9, "%+v", v)
		b.awaitPollers(t, 3, 3, 3)
		b.awaitEvent(t, events.SettingsChanged, "Type poller now has 9 shards")
		target := spec.ReshardTarget{Type: "poller"}
		assert.Equal(t, spec.ReshardIdle, operate(t, b, spec.ReshardStatus, target).State)
		_, err := client.Call(ctx, api, spec.PauseReshard, target)
		requireProblem(t, err, problem.Conflict, "cannot be paused")
	})
	bubble.Step(t, "faults", func(t *testing.T) {
		w1.sick.Store(true)
		w2.cut.Store(true)
		b.awaitPollers(t, 9, 0)
		busiest := operate(t, b, spec.Load, spec.LoadQuery{}).Workers[0].Workers
		assert.Equal(t, "no database", busiest[0].Unhealthy)
		assert.Equal(t, 9, busiest[1].Shards)
		b.awaitEvent(t, events.WorkersLost, "1 worker of poller .*: w2")
		b.awaitEvent(t, events.WorkersUnhealthy, "1 worker of poller .*text is withheld")
		page := scrape(t, a.addr.HTTP)
		for _, line := range []string{
			`drover_workers{state="up",type="poller"} 2`, `drover_workers_unhealthy{type="poller"} 1`,
			`drover_workers_overdue{type="poller"} 0`, `drover_worker_expiries_total{type="poller"} 1`,
			`drover_worker_failed_shards_total{type="poller"} 1`, `drover_shards_unallocated{type="poller"} 0`,
		} {
			assert.Contains(t, page, line+"\n")
		}
		assert.NotRegexp(t, `"w2"|(?m:^drover_(?:[^w]|workers).*"w1")|drover_type_hosts{type="poller"}`, page)
	})
	bubble.Step(t, "audit", func(t *testing.T) {
		b.awaitEvent(t, events.Audited, ".*shard.pin for poller: ok")
		page, err := a.admin.Events(ctx, events.ID{})
		require.NoError(t, err)
		byOperator := regexp.MustCompile(`^(cluster|shard|node|entity|type|rule)\.`)
		for _, e := range page.Events {
			assert.True(t, e.Request == nil || byOperator.MatchString(e.Request.Action), e.Text)
		}
	})
	// Nodes end without waiting for the shards of workers, even if one has their name.
	operate(t, b, spec.Leave, spec.None{})
	f.awaitEnd(b)
	assert.NoError(t, b.err)
	a.awaitPollers(t, 9, 0)
	assert.NoError(t, f.stop(a))
}

// A backup has the rules of a worker type, and its number of shards. They are restored before any worker runs, and the
// type can be dropped.
func TestBackUpAndDropAWorkerType(t *testing.T) {
	var file bytes.Buffer
	bubble.Test(t, func(t *testing.T) {
		f := newFleetWithBuiltins(t)
		a := f.start(f.withPoller("a"))
		f.settled()
		f.startPoller("w1", "east")
		a.awaitPollers(t, numShards)
		a.clusterSet(t, "type.poller.require", "zone=east")
		operate(t, a, spec.Reshard, spec.ReshardRequest{Type: "poller", Shards: 5})
		a.awaitPollers(t, 5)
		a.adds(t)
		require.NoError(t, a.backups.Backup(t.Context(), &file, true))
	})
	bubble.Test(t, func(t *testing.T) {
		f := newFleetWithBuiltins(t)
		a := f.start(f.withPoller("a"))
		f.settled()
		require.NoError(t, backup.Restore(t.Context(), a.backups, &file))
		assert.Equal(t, "zone=east", a.clusterSettings(t)["type.poller.require"])
		assert.Equal(t, 2, a.adds(t))

		w := f.startPoller("w1", "east")
		a.awaitPollers(t, 5)
		assert.NotContains(t, strings.Join(operate(t, a, spec.Members, spec.None{}).Warnings, ""), "poller")
		drop := spec.DropRequest{Type: "poller", Confirm: true}
		_, err := client.Call(t.Context(), a.api(t), spec.DropType, drop)
		assert.Error(t, err, "the file still has the type")
		w.stop()
		require.NoError(t, f.stop(a))
		c := *a.cfg
		c.Types = c.Types[:1]
		a = f.start(&c)
		f.settled()
		bubble.Sleep(time.Minute)
		assert.Contains(t, strings.Join(operate(t, a, spec.Members, spec.None{}).Warnings, ""),
			"worker type poller is in the node.toml of no running node")
		assert.Equal(t, spec.DropDone, operate(t, a, spec.DropType, drop).State)
		bubble.Sleep(time.Second)
		assert.Empty(t, operate(t, a, spec.Workers, spec.WorkersQuery{}).Types)
	})
}
