package node

import (
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

const bootstrapFile = "founding.json"

// template gives configurations of nodes that are alike but for names and addresses: everybody joins all of them.
func (f *fleet) template(expect int, names ...string) (out []*Config) {
	var all []string
	for _, name := range names {
		c := f.config(name)
		c.Gossip.Bind = freeAddress(f.t)
		c.Raft.BootstrapExpect = expect
		all = append(all, c.Gossip.Bind)
		out = append(out, c)
	}
	for _, c := range out {
		c.Gossip.Join = all
	}
	return out
}

// oneCluster waits until all nodes belong to the same cluster, and gives it.
func (f *fleet) oneCluster() sharding.Incarnation {
	f.t.Helper()
	f.settled()
	ids := map[sharding.Incarnation][]string{}
	for _, m := range f.all() {
		ids[m.dir.Cluster()] = append(ids[m.dir.Cluster()], m.cfg.Name)
	}
	require.Len(f.t, ids, 1, "clusters")
	return f.all()[0].dir.Cluster()
}

// One template for all nodes, with the shipped bootstrap_expect: the join list says how many there are.
func TestOneTemplate(t *testing.T) { bubble.Test(t, testOneTemplate) }

func testOneTemplate(t *testing.T) {
	f := newFleet(t)
	for _, c := range f.template(1, "a", "b", "c") {
		f.start(c)
	}
	f.oneCluster()
	voters, err := f.leader().raft.VoterIDs()
	require.NoError(t, err)
	assert.Len(t, voters, 3, "they found it together")
}

// More coordinators than bootstrap_expect start at once: they found one cluster.
func TestMoreThanExpected(t *testing.T) { bubble.Test(t, testMoreThanExpected) }

func testMoreThanExpected(t *testing.T) {
	f := newFleet(t)
	for _, c := range f.template(3, "a", "b", "c", "d", "e") {
		f.start(c)
	}
	f.oneCluster()
}

// As many new nodes as bootstrap_expect start at once beside a cluster that stands. They may see one another before
// they see that one, and found no other all the same.
func TestNewNodesBesideACluster(t *testing.T) { bubble.Test(t, testNewNodesBesideACluster) }

func testNewNodesBesideACluster(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("z"))
	f.settled()
	id := a.dir.Cluster()
	silent := bubble.Listen(t, "127.0.0.1:0") // takes connections, and never answers
	for _, c := range f.template(3, "a", "b", "c") {
		c.Gossip.Join = append(slices.Clone(c.Gossip.Join), silent.Addr().String(), a.addr.Gossip)
		f.start(c)
	}
	require.Equal(t, id, f.oneCluster())
}

// Where nobody founds a cluster the log, GET /readyz and GET /cluster/leader say what is missing.
func TestNobodyFounds(t *testing.T) { bubble.Test(t, testNobodyFounds) }

func testNobodyFounds(t *testing.T) {
	f := newFleet(t)
	a, b := f.config("a"), f.config("b")
	a.Gossip.Bind, b.Gossip.Bind = freeAddress(t), freeAddress(t)
	a.Gossip.Join, b.Gossip.Join = []string{b.Gossip.Bind}, []string{a.Gossip.Bind}
	for _, m := range []*member{f.start(a), f.start(b)} {
		const missing = "waits for another to do it"
		require.Eventually(t, func() bool { return m.log.contains(missing) }, patience, poll)
		view := m.admin.Ready()
		require.False(t, view.Ready)
		assert.Contains(t, view.Conditions[0].Why, missing)
		assert.Contains(t, view.Conditions[0].Why, "set raft.bootstrap_expect")
		r, err := bubble.Client(t).Get("http://" + m.addr.HTTP + "/cluster/leader")
		require.NoError(t, err)
		body, err := io.ReadAll(r.Body)
		require.NoError(t, err)
		require.NoError(t, r.Body.Close())
		assert.Equal(t, http.StatusServiceUnavailable, r.StatusCode)
		assert.Contains(t, string(body), missing)
	}
}

// The first node has no join list. It comes back with an empty disk, and the others find it before it founds a
// cluster beside theirs.
func TestFirstNodeLosesItsDisk(t *testing.T) { bubble.Test(t, testFirstNodeLosesItsDisk) }

func testFirstNodeLosesItsDisk(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.settled()
	f.start(f.config("b"))
	f.start(f.config("c"))
	id := f.oneCluster()
	require.Eventually(t, func() bool {
		v, err := f.leader().raft.VoterIDs()
		return err == nil && len(v) == 3
	}, patience, poll)
	require.NoError(t, f.stop(a))
	require.NoError(t, os.RemoveAll(a.cfg.DataDir))

	again := a.cfg
	again.Gossip.Bind, again.Transport.Bind = a.addr.Gossip, a.addr.Transport
	f.alone, f.listen = true, patience // it is found long before that
	back := f.start(again)
	require.Equal(t, id, f.oneCluster())
	assert.NotEqual(t, a.server, back.server)
	assert.False(t, back.log.contains("cluster bootstrapped"))
}

// A node that has founded a second cluster all the same, since nobody could reach it, ends as soon as it meets the
// first one, and says what happened.
func TestSecondCluster(t *testing.T) { bubble.Test(t, testSecondCluster) }

func testSecondCluster(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.settled()
	b := f.start(f.config("b"))
	f.oneCluster()
	require.Eventually(t, func() (recorded bool) {
		b.raft.View(func() { recorded = len(b.raft.Machine.State().Servers()) == 2 })
		return recorded
	}, patience, poll, "the leader records the servers some time after they are ready")
	require.NoError(t, f.stop(a))

	f.alone = true
	again := f.config("a") // with another disk, at another address
	second := f.start(again)
	require.Eventually(t, func() bool { return second.admin.Ready().Ready }, patience, poll)
	require.Error(t, b.gossip.Meet(t.Context(), second.addr.Gossip))
	f.awaitEnd(second)
	var e *SecondClusterError
	require.ErrorAs(t, second.err, &e)
	assert.True(t, IsConfig(second.err))
	assert.Equal(t, b.dir.Cluster(), e.Its)
	assert.Contains(t, e.Hint(), b.addr.Gossip)
	require.Error(t, f.stop(second))
}

// raftConn is a raft connection of a peer that says which cluster it belongs to.
type raftConn struct {
	net.Conn
	cluster sharding.Incarnation
}

func (c raftConn) Peer() transport.Peer {
	return transport.Peer{
		Member:      sharding.Member{Node: "peer", Incarnation: c.cluster},
		Coordinator: true,
		ClusterID:   c.cluster,
	}
}

// A server without a cluster takes raft's entries of one alone: of the first that means it. One that decides on a
// founding takes none.
func TestRaftOfOneCluster(t *testing.T) { bubble.Test(t, testRaftOfOneCluster) }

func testRaftOfOneCluster(t *testing.T) {
	f := newFleet(t)
	first, second := sharding.NewIncarnation(), sharding.NewIncarnation()

	waits := f.start(f.template(3, "a", "b", "c")[0])
	require.Eventually(t, func() bool {
		return strings.Contains(waits.membership.Joiner.WaitReason().Text, "1 of 3 are here")
	}, patience, poll)
	assert.False(t, waits.membership.Joiner.AdmitRaft(raftConn{cluster: first}, true))
	require.NoError(t, f.stop(waits))

	f.alone = true
	c := f.config("x")
	c.Gossip.Join = []string{freeAddress(t)}
	x := f.start(c)
	require.Eventually(t, func() bool { return !x.membership.Joiner.Bootstrapping() }, patience, poll)
	assert.False(t, x.membership.Joiner.AdmitRaft(raftConn{cluster: first}, false), "it is for another server")
	assert.False(t, x.membership.Joiner.AdmitRaft(raftConn{}, true), "nobody knows yet of which cluster")
	assert.True(t, x.membership.Joiner.AdmitRaft(raftConn{cluster: first}, true))
	assert.False(t, x.membership.Joiner.AdmitRaft(raftConn{cluster: second}, true))
	assert.True(t, x.membership.Joiner.AdmitRaft(raftConn{cluster: first}, true))
	assert.Equal(t, first, x.dir.Cluster())
}

// As long as a cluster seeks another raft server at its address a lone node founds nothing.
func TestSoughtByACluster(t *testing.T) { bubble.Test(t, testSoughtByACluster) }

func testSoughtByACluster(t *testing.T) {
	f := newFleet(t)
	f.listen = patience
	m := f.start(f.config("a"))
	m.membership.Joiner.AdmitRaft(raftConn{cluster: sharding.NewIncarnation()}, false)
	require.Eventually(t, func() bool {
		return strings.Contains(m.admin.Ready().Conditions[0].Why, "expects another raft server at this address")
	}, patience, poll)
}

// beforeFounding keeps a node's raft directory as it is while nothing is founded, and gives what puts it back.
func (f *fleet) beforeFounding(c *Config) (restore func()) {
	f.t.Helper()
	waits := *c
	waits.Raft.BootstrapExpect = 3
	m := f.start(&waits)
	require.NoError(f.t, f.stop(m))
	raft, kept := m.dir.Path("raft"), filepath.Join(f.t.TempDir(), "raft")
	require.NoError(f.t, os.CopyFS(kept, os.DirFS(raft)))
	return func() {
		require.NoError(f.t, os.RemoveAll(raft))
		require.NoError(f.t, os.CopyFS(raft, os.DirFS(kept)))
	}
}

// A server that crashed between the decision and raft's first entry founds the cluster when it is back; one whose log
// is gone does not.
func TestResumedFounding(t *testing.T) { bubble.Test(t, testResumedFounding) }

func testResumedFounding(t *testing.T) {
	f := newFleet(t)
	f.alone = true
	cfg := f.config("a")
	emptyLog := f.beforeFounding(cfg)
	a := f.start(cfg)
	f.settled()
	id := a.dir.Cluster()
	require.NoError(t, f.stop(a))
	file := a.dir.Path(bootstrapFile)
	whole, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Contains(t, string(whole), `"done": true`)

	emptyLog()
	lost := f.start(a.cfg)
	require.Eventually(t, func() bool { return lost.log.contains("this server's raft log is gone") }, patience, poll)
	require.False(t, lost.raft.HasState())
	require.NoError(t, f.stop(lost))

	emptyLog()
	undone := strings.Replace(string(whole), `"done": true`, `"done": false`, 1)
	require.NoError(t, os.WriteFile(file, []byte(undone), 0o600))
	f.start(a.cfg)
	require.Equal(t, id, f.oneCluster())
}

// A coordinator announces that it waits, and for how many.
func TestWaitingTag(t *testing.T) { bubble.Test(t, testWaitingTag) }

func testWaitingTag(t *testing.T) {
	f := newFleet(t)
	m := f.start(f.template(3, "a", "b", "c")[0])
	require.Eventually(t, func() bool {
		all := m.peers.Members()
		if len(all) != 1 {
			return false
		}
		own := all[0]
		return own.Status == gossip.Up && own.Waits && own.Expect == 3 && own.Server == m.server
	}, patience, poll)
	require.Eventually(t, func() bool { return m.log.contains("1 of 3 are here") }, patience, poll)
}
