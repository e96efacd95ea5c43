package node

import (
	"io/fs"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/net/dispatch"
	"github.com/droverhq/drover/internal/net/reach"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// A node without join addresses founds a cluster by itself and serves its own kinds.
func TestOneNode(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	c := f.config("a")
	unborn, err := New(c, Options{}, f.kind())
	require.NoError(t, err)
	_, err = sharding.RegionOf[entry, receipt](unborn, "ledger", nil,
		sharding.Options[entry, receipt]{}).Entity("x").Ask(t.Context(), entry{})
	require.ErrorIs(t, err, sharding.ErrUnavailable, "a node that does not run yet")
	_, open := <-unborn.ShardMapChanged(t.Context(), "ledger")
	assert.False(t, open)

	a := f.start(c)
	// An EntityRef works at once, before any shard has a home and before the node has founded its cluster.
	ref := a.region().Entity("first")
	r, err := ref.Ask(t.Context(), entry{Amount: 2})
	require.NoError(t, err)
	assert.Equal(t, receipt{"a", r.Epoch, 2}, r)
	assert.Positive(t, r.Epoch)
	f.settled()

	_, err = ref.Ask(t.Context(), entry{Do: "refuse"})
	var said *sharding.EntityError
	require.ErrorAs(t, err, &said)
	assert.Equal(t, "account first is closed", said.Text)
	r, err = ref.Ask(t.Context(), entry{Do: "later"})
	require.NoError(t, err)
	assert.Equal(t, 2, r.Total)
	_, err = sharding.RegionOf[entry, receipt](a.Node, "nope", nil,
		sharding.Options[entry, receipt]{}).Entity("x").Ask(t.Context(), entry{})
	require.ErrorIs(t, err, sharding.ErrNoType)

	view, err := a.admin.Members(t.Context())
	require.NoError(t, err)
	require.Len(t, view.Members, 1)
	assert.True(t, view.Members[0].Leader)
	assert.Equal(t, spec.MemberUp, view.Members[0].State)
	leader, err := a.admin.Leader(t.Context())
	require.NoError(t, err)
	assert.Equal(t, a.addr.Transport, leader.Address)
	assert.Equal(t, a.addr.HTTP, a.data.Members()[0].Info.HTTP, "others are told the port of the file and not the one "+
		"that is bound")

	began := time.Now()
	require.NoError(t, f.stop(a))
	assert.Less(t, time.Since(began), 10*time.Second, "without another node to go to it ends at once")
	require.ErrorContains(t, a.Run(t.Context()), "run already")
	require.ErrorIs(t, ref.Tell(entry{}), sharding.ErrUnavailable)
}

// Each error at the start names the thing and the next step, and leaves nothing behind.
func TestErrorsAtStart(t *testing.T) { bubble.Test(t, testErrorsAtStart) }

func testErrorsAtStart(t *testing.T) {
	f := newFleet(t)
	taken := bubble.Listen(t, "127.0.0.1:0")
	port := taken.Addr().String()
	failedStart := func(change func(*Config)) error {
		cfg := f.config("a")
		change(cfg)
		_, err := f.tryStart(cfg)
		require.Error(t, err)
		noLeaks(t)
		return err
	}
	for _, c := range []struct {
		name   string
		change func(*Config)
		says   []string
	}{
		{"transport", func(c *Config) { c.Transport.Bind = port }, []string{"transport.bind", port, "in use",
			"choose"}},
		{"gossip", func(c *Config) { c.Gossip.Bind = port }, []string{"gossip.bind", port, "in use", "choose another"}},
	} {
		bubble.Step(t, c.name, func(t *testing.T) {
			err := failedStart(c.change)
			for _, s := range c.says {
				assert.ErrorContains(t, err, s)
			}
		})
	}
	bubble.Step(t, "http", func(t *testing.T) {
		err := errorAs[*httpapi.ListenError](t, failedStart(func(c *Config) { c.HTTP.Address = port }))
		assert.Equal(t, port, err.Address)
		assert.True(t, reach.InUse(err.Err), "%v", err)
	})
	bubble.Step(t, "module", func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "no.wasm")
		err := errorAs[*StrategyError](t, failedStart(func(c *Config) { c.Types[0].Strategy = path }))
		assert.EqualValues(t, "ledger", err.Type)
		assert.Equal(t, path, err.Strategy)
		assert.ErrorIs(t, err, fs.ErrNotExist)
	})
	bubble.Step(t, "strategy", func(t *testing.T) {
		path := smallModule(t, "../admission/export-abi.missing")
		err := errorAs[*StrategyError](t, failedStart(func(c *Config) { c.Types[0].Strategy = path }))
		assert.EqualValues(t, "ledger", err.Type)
		assert.Equal(t, path, err.Strategy)
		assert.Equal(t, host.RuleExportABI, errorAs[*host.RefusedError](t, err).Findings[0].Rule)
	})
	bubble.Step(t, "kind twice", func(t *testing.T) {
		_, err := New(f.config("a"), Options{}, f.kind(), f.kind())
		require.ErrorContains(t, err, `"ledger" is given twice`)
	})
	bubble.Step(t, "entity without a kind", func(t *testing.T) {
		cfg := f.config("a")
		cfg.Types[0].Entity = "nobody"
		_, err := New(cfg, Options{}, f.kind())
		require.ErrorContains(t, err, "nobody")
	})
}

// A data_dir has one process; a node of another cluster is refused with both IDs.
func TestForeignCluster(t *testing.T) { bubble.Test(t, testForeignCluster) }

func testForeignCluster(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.settled()
	again := f.config("b")
	again.DataDir = a.cfg.DataDir
	_, err := f.tryStart(again)
	require.ErrorContains(t, err, "in use by another drover process")

	f.alone = true
	stranger := f.config("s")
	s := f.start(stranger)
	require.Eventually(t, func() bool { return s.admin.Ready().Ready }, patience, poll)
	require.NoError(t, f.stop(s))
	stranger.Gossip.Join = []string{a.addr.Gossip}
	m, err := f.tryStart(stranger)
	require.NoError(t, err, "joining goes on behind the start")
	select {
	case <-m.done:
	case <-time.After(patience):
		t.Fatal("a node of another cluster goes on trying")
	}
	f.mu.Lock()
	delete(f.nodes, "s")
	f.mu.Unlock()
	other := errorAs[*gossip.OtherClusterError](t, m.err)
	require.False(t, other.Former)
	require.Equal(t, a.dir.Cluster(), other.Its)
	require.ErrorContains(t, m.err, "gossip.join")
}

// One number of shards a type in the whole cluster.
func TestOtherNumberOfShards(t *testing.T) { bubble.Test(t, testOtherNumberOfShards) }

func testOtherNumberOfShards(t *testing.T) {
	f := newFleet(t)
	f.start(f.config("a"))
	f.settled()
	c := f.config("b")
	c.Types[0].Shards = numShards + 1
	m, err := f.tryStart(c)
	require.NoError(t, err)
	select {
	case <-m.done:
	case <-time.After(patience):
		t.Fatal("a node with another number of shards goes on")
	}
	f.mu.Lock()
	delete(f.nodes, "b")
	f.mu.Unlock()
	require.ErrorContains(t, m.err, "12 shards")
	require.ErrorContains(t, m.err, "13")
	assert.True(t, IsConfig(m.err))
}

// An entity whose Stop hangs does not hold up the end for longer than shutdown_timeout.
func TestStopThatHangs(t *testing.T) { bubble.Test(t, testStopThatHangs) }

func testStopThatHangs(t *testing.T) {
	f := newFleet(t)
	f.hang = make(chan struct{})
	c := f.config("a")
	c.ShutdownTimeout = 2 * time.Second
	a := f.start(c)
	a.add(t, "x", 1)
	began := time.Now()
	require.NoError(t, f.stop(a))
	took := time.Since(began)
	close(f.hang)
	assert.Less(t, took, c.ShutdownTimeout+3*time.Second)
	assert.True(t, a.log.contains("abandoned"), "nobody is told: %s", a.log.tail())
}

// A peer that sends while the node fails to start must not hold up the end of that start.
func TestFailedStartWithFramesWaiting(t *testing.T) {
	bubble.Test(t, testFailedStartWithFramesWaiting)
}

func testFailedStartWithFramesWaiting(t *testing.T) {
	f := newFleet(t)
	n, err := New(f.config("a"), Options{}, f.kind())
	require.NoError(t, err)
	n.peers = peers.New(sharding.Member{Node: "a"}) // the transport opens after data_dir, which begins them
	h := dispatch.New(n.life, n.peers, &n.mux, n.log)
	done := make(chan struct{})
	go func() {
		defer close(done)
		h.Down(sharding.Member{Node: "b"}, 2, nil)
		h.Up(sharding.Member{Node: "b"}, 2)
		if (&swapCluster{life: n.life}).Stands() {
			t.Error("a node whose start has failed is taken for one that stands")
		}
	}()
	close(n.life.closing)
	select {
	case <-done:
	case <-time.After(patience):
		t.Fatal("what waits for the node waits for ever")
	}
}
