package node

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/service/deploy"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// release is a service that counts. It replies with the count to "add", and with its name to "who".
type release struct {
	url   string
	calls atomic.Int64
	turns atomic.Int64                  // calls other than for the description
	hold  atomic.Pointer[chan struct{}] // if set, answers wait until it is closed
}

func startRelease(t *testing.T, name string, version int) *release {
	r := &release{}
	server := bubble.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		r.calls.Add(1)
		if hold := r.hold.Load(); hold != nil {
			<-*hold
		}
		var q contract.Request
		if json.NewDecoder(req.Body).Decode(&q) != nil {
			return
		}
		if q.Op == contract.OpDescribe {
			fmt.Fprintf(w, `{"v":1,"name":"cart","release":%q,"version":%d,"reads":["who"]}`, name, version)
			return
		}
		r.turns.Add(1)
		var answer contract.Results
		for _, e := range q.Entities {
			count, _ := strconv.Atoi(string(e.State))
			result := &contract.Result{}
			for _, turn := range e.Turns {
				outcome := contract.Outcome{Reply: []byte(strconv.Quote(name))}
				if name == "broken" {
					outcome = contract.Outcome{Failed: new("boom")}
				} else if turn.Command == "add" {
					count++
					result.Version, result.State = version, []byte(strconv.Itoa(count))
					outcome.Reply = result.State
				}
				result.Turns = append(result.Turns, outcome)
			}
			answer.Entities = append(answer.Entities, result)
		}
		_ = json.NewEncoder(w).Encode(answer)
	}))
	t.Cleanup(server.Close)
	r.url = server.URL + "/"
	return r
}

func (f *fleet) deploying(name string, set func(*config.Type)) *Config {
	c := f.keeping(name)
	c.Types[0].Name = "cart"
	set(&c.Types[0])
	if name != "a" {
		c.Roles = []string{c.Types[0].Role} // it has no log, so it learns from the leader alone
	}
	return c
}

func (m *member) deploy(t *testing.T, c deploy.Change, upload ...deploy.Upload) (spec.ServiceView, error) {
	c.Type = "cart"
	return m.api(t).ChangeService(t.Context(), c, append(upload, deploy.Upload{})[0])
}

func (m *member) service(t require.TestingT) spec.ServiceView {
	v, err := m.deployer.Services(context.Background())
	require.NoError(t, err)
	require.Len(t, v.Services, 1)
	return v.Services[0]
}

// awaitHosts waits until gossip, too, has the hosts as up.
func (m *member) awaitHosts(t *testing.T, n int) {
	require.EventuallyWithT(t, func(t *assert.CollectT) { assert.Len(t, m.service(t).Nodes, n) }, patience, poll)
}

// runs asks the node's own host, whether or not the node owns a shard.
func (m *member) runs(t *testing.T) string {
	e := &contract.Entity{ID: "x", Turns: []contract.Turn{{Command: "who"}}}
	var r *contract.Result
	require.Eventually(t, func() bool {
		r, _ = m.services["cart"].Turns(t.Context(), e)
		return r != nil
	}, patience, poll)
	name, _ := strconv.Unquote(string(r.Turns[0].Reply))
	return name
}

func to(op deploy.Op, r *release) deploy.Change {
	return deploy.Change{Op: op, Code: protocol.ServiceCode{URL: r.url}}
}

func TestDeployAService(t *testing.T) { bubble.Test(t, testDeployAService) }

func testDeployAService(t *testing.T) {
	f := newFleet(t)
	one, two, broken := startRelease(t, "one", 1), startRelease(t, "two", 1), startRelease(t, "broken", 1)
	newer, onlyA := startRelease(t, "newer", 2), startRelease(t, "only-a", 1)
	file := func(name string, allow ...string) *Config {
		return f.deploying(name, func(ty *config.Type) { ty.Entity, ty.URL, ty.Service.Allow = "http", one.url, allow })
	}
	a := f.start(file("a", two.url, broken.url, newer.url, onlyA.url))
	b := f.start(file("b", two.url, broken.url, newer.url))
	f.settled()
	a.awaitHosts(t, 2)
	b.awaitHosts(t, 2)
	change := func(at *member, c deploy.Change, want string) spec.ServiceView {
		v, err := at.deploy(t, c)
		require.NoError(t, err)
		require.Equal(t, []string{want, want, want}, []string{v.Active.Release, a.runs(t), b.runs(t)})
		return v
	}

	_, err := a.deploy(t, to(deploy.Swap, onlyA))
	requireProblem(t, err, problem.RefusedCode, "node b: "+onlyA.url[:len(onlyA.url)-1]+" is neither")
	_, err = a.deploy(t, to(deploy.Swap, newer))
	requireProblem(t, err, problem.Conflict, "raises the state version")
	assert.Equal(t, "file", b.service(t).Cause)

	// Each caller checks that its entity counts every request exactly once.
	var callers sync.WaitGroup
	var done atomic.Bool
	stopLoad := func() { done.Store(true); callers.Wait() }
	defer stopLoad()
	for i, m := range []*member{a, b} {
		api := m.api(t)
		callers.Go(func() {
			for n := 1; !done.Load(); n++ {
				reply, err := api.Ask(t.Context(), "cart", fmt.Sprint("load", i), []byte(`{"add":1}`), "", patience)
				if !assert.NoError(t, err) || !assert.JSONEq(t, strconv.Itoa(n), string(reply)) {
					return
				}
			}
		})
	}
	change(b, to(deploy.Shadow, two), "one")
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		a.runs(t) // under load, any one call may be skipped
		commands := b.service(c).Shadow.Commands
		require.Len(c, commands, 2)
		assert.Positive(c, commands[0].Compared)
		assert.Zero(c, commands[0].Different, "add")
		assert.Equal(c, commands[1].Compared, commands[1].Different, "who")
	}, patience, poll)
	latest, err := client.Call(t.Context(), a.api(t), spec.ServiceDifferences, spec.TypeRequest{Type: "cart"})
	require.NoError(t, err)
	assert.Equal(t, `"two"`, latest.Differences[0].Shadow)
	assert.Nil(t, change(a, deploy.Change{Op: deploy.Promote}, "two").Shadow)
	change(b, deploy.Change{Op: deploy.Rollback}, "one")
	change(a, to(deploy.Swap, two), "two")
	stopLoad()

	require.NoError(t, f.stop(b))
	calls := one.turns.Load()
	b = f.start(b.cfg)
	assert.Equal(t, "two", b.runs(t), "from its first turn on")
	assert.Equal(t, calls, one.turns.Load())
	a.awaitHosts(t, 2)
	assert.Equal(t, one.url, a.service(t).Nodes[1].Drift.URL)

	c := f.start(file("c"))
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		assert.Contains(t, fmt.Sprint(c.admin.Ready().Warnings), "service.allow")
	}, patience, poll)
	_, err = c.services["cart"].Describe(t.Context())
	require.ErrorContains(t, err, "service.allow", "a late joiner does not fall back to its file")
	require.NoError(t, f.stop(c))
	require.Eventually(t, func() bool { return !a.peers.IsUp(c.self) }, patience, poll)
	assert.Equal(t, calls, one.turns.Load())

	_, err = a.deploy(t, to(deploy.Swap, broken))
	require.NoError(t, err)
	for i := range 100 {
		e := &contract.Entity{ID: fmt.Sprint(i), Turns: []contract.Turn{{Command: "add"}}}
		_, err := []*member{a, b}[i%2].services["cart"].Turns(t.Context(), e)
		require.NoError(t, err)
	}
	a.awaitEvent(t, events.ServiceReverted, ".*100 of its first 100 turns failed")
	require.Eventually(t, func() bool { return a.runs(t) == "two" && b.runs(t) == "two" }, patience, poll)
}

func TestASwapOutlastsTheLeader(t *testing.T) { bubble.Test(t, testASwapOutlastsTheLeader) }

func testASwapOutlastsTheLeader(t *testing.T) {
	f := newFleet(t)
	one, two := startRelease(t, "one", 1), startRelease(t, "two", 1)
	start := func(name string) *member {
		c := f.keeping(name)
		ty := &c.Types[0]
		ty.Name, ty.Entity, ty.URL, ty.Service.Allow = "cart", "http", one.url, []string{two.url}
		ty.Service.Timeout = patience
		if name == "a" { // it hosts nothing, so the swap needs it only as the leader
			c.Roles = slices.DeleteFunc(slices.Clone(c.Roles), func(role string) bool { return role == ty.Role })
		}
		return f.start(c)
	}
	a, b, c := start("a"), start("b"), start("c")
	f.settled()
	b.awaitHosts(t, 2)
	require.Eventually(t, func() bool {
		voters, _ := a.raft.VoterIDs()
		return len(voters) == 3
	}, patience, poll)
	require.Same(t, a, f.leader())

	hold := make(chan struct{})
	two.hold.Store(&hold)
	answer := sync.OnceFunc(func() { close(hold) })
	defer answer()
	swapped := make(chan error, 1)
	go func() {
		change := to(deploy.Swap, two)
		change.Type = "cart"
		_, err := b.deployer.Change(t.Context(), change, deploy.Upload{})
		swapped <- err
	}()
	require.Eventually(t, func() bool { return two.calls.Load() == 2 }, patience, poll)
	require.NoError(t, f.stop(a))
	f.leader()
	assert.Equal(t, []string{"one", "one"}, []string{b.runs(t), c.runs(t)})
	answer()
	require.NoError(t, <-swapped)
	assert.Equal(t, []string{"two", "two"}, []string{b.runs(t), c.runs(t)})
	assert.Equal(t, "one", c.service(t).Previous.Release)
}

func TestDeployAModule(t *testing.T) { bubble.Test(t, testDeployAModule) }

func testDeployAModule(t *testing.T) {
	f := newFleetWithBuiltins(t)
	first, err := os.ReadFile(filepath.Join("testdata", "service.wasm"))
	require.NoError(t, err)
	second := padded(bytes.ReplaceAll(first, []byte("wasm-1"), []byte("wasm-2")), 9<<20) // too large for a strategy
	key, public := newSigner(t)
	path := filepath.Join(t.TempDir(), "cart.wasm")
	put(t, path, first)
	file := func(name, module string) *Config {
		return f.deploying(name, func(ty *config.Type) {
			ty.Entity, ty.Service.Module, ty.Service.Budget = "wasm", module, patience
			ty.Strategy, ty.SigningKeys = "builtin:hash", []string{public}
		})
	}
	_, err = f.tryStart(file("a", path))
	require.ErrorContains(t, err, "has no signature")
	put(t, path+".sig", []byte(signed(key, first).String()))
	a := f.start(file("a", path))
	b := f.start(file("b", digest.Of(first).String()))
	f.settled()
	a.awaitHosts(t, 2)
	b.awaitHosts(t, 2)
	reply, err := b.api(t).Ask(t.Context(), "cart", "x", []byte(`{"who":1}`), "", patience)
	require.NoError(t, err)
	assert.JSONEq(t, `"wasm-1"`, string(reply))
	assert.Equal(t, "wasm-1", b.runs(t))

	swap := func(wasm []byte, signatures ...trust.Signature) error {
		_, err := b.deploy(t, deploy.Change{Op: deploy.Swap}, deploy.Upload{Module: wasm, Signatures: signatures})
		return err
	}
	requireProblem(t, swap(second), problem.RefusedCode, "has no signature")
	requireProblem(t, swap(first[:40], signed(key, first[:40])), problem.RefusedCode, "node a")
	require.NoError(t, swap(second, signed(key, second)))
	assert.Equal(t, []string{"wasm-2", "wasm-2"}, []string{a.runs(t), b.runs(t)})

	v, err := a.deploy(t, deploy.Change{Op: deploy.Rollback})
	require.NoError(t, err)
	assert.Equal(t, digest.Of(first).String(), v.Active.Digest)
	assert.Equal(t, []string{"wasm-1", "wasm-1"}, []string{a.runs(t), b.runs(t)})
}
