//go:build linux

package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding/protocol"
)

// A node acts on the errors of a peer, and of a service library, of the other release. Two reasons cannot pass between
// v0.6.0 and this release, so package reason pins their texts:
//
//   - store-offline: the caller's node derives it from its own shard map, before it sends anything. The command line
//     only prints the resulting problem.
//   - older-release: nodes and the command line act on it only for data operations, clock resets, drains of several
//     nodes and the leader's state for a plan. Both releases know all of those.
func TestLongReasonsAcrossReleases(t *testing.T) {
	if *released == "" {
		t.Skip("no -e2e.released")
	}
	older, config := olderReplicator(t, 0)
	base, err := os.ReadFile(config)
	require.NoError(t, err)
	for _, pair := range []struct{ name, caller, owner, library string }{
		{"released owner", drover, older, ".."},
		{"released caller", older, drover, checkOut(t, *released)},
		{"activated", drover, drover, ".."},
	} {
		t.Run(pair.name, func(t *testing.T) {
			power := supplyPower(t)
			service := startSlowService(t, pair.library)
			config := filepath.Join(t.TempDir(), "node.toml")
			require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, "%s\n[[type]]\nname = \"slow\"\nshards = 1\n"+
				"entity = \"http\"\nurl = %q\nservice.timeout = \"1m\"\nservice.calls = 1\n",
				base, service.url), 0o600))
			c := newCluster(t, "type.counter.shards=1", "type.kv.shards=1", "sharding.lease_ttl=20s",
				"sharding.handoff_timeout=1m", "shutdown_timeout=2m",
				"raft.activate_after=0s", "type.counter.strategy=builtin:hash", "type.kv.strategy=builtin:hash")
			caller := c.add("caller", `roles=["coordinator"]`)
			owner := c.add("owner", `roles=["compute"]`, "sharding.buffer_bytes=1MiB")
			caller.config, owner.config, caller.binary, owner.binary = config, config, pair.caller, pair.owner
			if pair.owner == older { // the founder chooses the cluster version
				caller.binary = older
			}
			caller.start()
			caller.awaitReady()
			if caller.binary != pair.caller {
				caller.install(pair.caller)
			}
			power.plug(owner)
			owner.start()
			owner.awaitReady()
			if pair.caller == pair.owner {
				eventually(t, "activation", func() error {
					return caller.do(http.MethodPost, "/cluster/upgrade", nil, nil)
				})
				var v upgradeView
				caller.must(http.MethodGet, "/cluster/upgrade", nil, &v)
				require.EqualValues(t, protocol.Newest, v.Active)
			}
			const counter, add = "/entities/counter/a", `{"add":1}`

			backup := filepath.Join(t.TempDir(), "backup")
			caller.backUp(backup)
			whole, err := os.ReadFile(backup)
			require.NoError(t, err)
			require.Error(t, caller.do(http.MethodPost, "/cluster/restore", whole[:len(whole)-1], nil))
			caller.awaitRefusal("restoring", counter, add, "send it again after the restore")
			caller.restore(backup)
			eventually(t, "a write", func() error { _, err := caller.addTo("a", 1); return err })

			service.checkEffects(caller)

			caller.overload(16, 1, 256<<10, "mailbox_full")
			caller.overload(64, 1, 0, "overloaded: the entity ")
			caller.overload(512, 512, 0, "overloaded: the entities of this type")

			filler := power.fill(owner)
			caller.awaitRefusal("disk-full", counter, add, "free disk space on node owner")
			require.Error(t, owner.unready("storage"), "a full disk leaves the node ready")
			require.NoError(t, os.Remove(filler))
			eventually(t, "a write", func() error { _, err := caller.addTo("a", 1); return err })

			service.checkShutdown(caller, owner)
		})
	}
	t.Run("internal-command", checkInternalCommand)
}

// checkInternalCommand checks that a Send of an internal command is refused instead of retried. Only a sender without
// batches acts on that reason, so the cluster version must be below 4. That rules out services, and no built-in kind
// has an internal command, so the nodes run testdata/bank.
func checkInternalCommand(t *testing.T) {
	const version = protocol.VersionOfDelivery - 1
	held := fmt.Sprint("-ldflags=", noDWARF, " -X github.com/droverhq/drover/sharding/protocol.newest=", version)
	older, newer := buildBank(t, checkOut(t, *released), held), buildBank(t, "..", held)
	const typ = "[[type]]\nname = %q\nrole = %q\nentity = \"account\"\nshards = 1\nstrategy = \"builtin:hash\"\n" +
		"persistence = \"embedded\"\n"
	config := filepath.Join(t.TempDir(), "node.toml")
	types := fmt.Appendf(nil, typ+typ, "sender", "coordinator", "account", "compute")
	require.NoError(t, os.WriteFile(config, types, 0o600))
	for _, pair := range []struct{ name, caller, owner string }{
		{"released owner", newer, older},
		{"released caller", older, newer},
	} {
		t.Run(pair.name, func(t *testing.T) {
			c := newCluster(t, "sharding.lease_ttl=20s")
			caller, owner := c.add("caller", `roles=["coordinator"]`), c.add("owner", `roles=["compute"]`)
			caller.config, owner.config, caller.binary, owner.binary = config, config, pair.caller, pair.owner
			for _, n := range c.nodes {
				n.start()
				n.awaitReady()
			}
			var v upgradeView
			caller.must(http.MethodGet, "/cluster/upgrade", nil, &v)
			require.EqualValues(t, version, v.Active)

			const sender = "/entities/sender/a?timeout=30s"
			caller.must(http.MethodPost, sender, []byte(`{"forge":"b"}`), nil)
			eventually(t, "the refusal", func() error {
				var account struct{ Refused int }
				err := caller.do(http.MethodPost, sender, []byte(`{"show":{}}`), &account)
				if err == nil && account.Refused == 0 {
					return errors.New("the Send has no answer")
				}
				return err
			})
			var receiver struct{ Open int }
			caller.must(http.MethodPost, "/entities/account/b?timeout=30s", []byte(`{"show":{}}`), &receiver)
			require.Zero(t, receiver.Open, "the command has run")
		})
	}
}

// awaitRefusal repeats a request until its problem has a text that the node adds only if it knows the reason.
func (n *node) awaitRefusal(reason, path, body, want string) {
	n.c.t.Helper()
	eventually(n.c.t, reason, func() error {
		if got := fmt.Sprint(n.do(http.MethodPost, path, []byte(body), nil)); !strings.Contains(got, want) {
			return errors.New(got)
		}
		return nil
	})
}

// overload asks the slow service until a refusal begins with detail, and checks that it is marked as overload.
func (n *node) overload(callers, entities, size int, detail string) {
	n.c.t.Helper()
	body, deadline := fmt.Appendf(nil, `{"work":%q}`, strings.Repeat("x", size)), time.Now().Add(patience)
	var refusal atomic.Pointer[problem]
	var all sync.WaitGroup
	for i := range callers {
		all.Go(func() {
			path := fmt.Sprintf("/entities/slow/%d?timeout=1s", i%entities)
			for refusal.Load() == nil && time.Now().Before(deadline) {
				p, ok := errors.AsType[*problem](n.do(http.MethodPost, path, body, nil))
				if ok && strings.HasPrefix(p.Detail, detail) {
					refusal.Store(p)
				}
				<-time.After(100 * time.Millisecond)
			}
		})
	}
	all.Wait()
	require.NotNil(n.c.t, refusal.Load(), detail)
	require.Contains(n.c.t, refusal.Load().Raw, `"overloaded":true`)
}

// slowService answers turns itself, and passes effects to the Python library. The command "work" does nothing, "hold"
// blocks, "tell" sends "hold" as a tell, and any other starts the effect of its name, with a single attempt.
type slowService struct {
	url     string
	library *serviceProcess

	holding atomic.Bool   // a turn of "hold" has begun
	release chan struct{} // closed to end that turn

	mu    sync.Mutex
	calls map[string]int // by effect
}

func startSlowService(t *testing.T, tree string) *slowService {
	sdk := filepath.Join(tree, "sdk/python")
	s := &slowService{calls: map[string]int{}, release: make(chan struct{})}
	s.library = startService(t, "env", "PYTHONPATH="+sdk, lookPath(t, "python3"), sdk+"/conformance/service.py")
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	s.url = server.URL
	return s
}

func (s *slowService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var request struct {
		Op, Name string
		Entities []struct{ Turns []struct{ Command string } }
	}
	body, err := io.ReadAll(r.Body)
	if err != nil || json.Unmarshal(body, &request) != nil {
		panic(http.ErrAbortHandler)
	}
	switch request.Op {
	case "describe":
		fmt.Fprint(w, `{"v":1,"name":"slow","version":1}`)
	case "effect":
		s.mu.Lock()
		s.calls[request.Name]++
		s.mu.Unlock()
		r.Body = io.NopCloser(bytes.NewReader(body))
		httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.library.address}).ServeHTTP(w, r)
	default:
		var entities []string
		for _, e := range request.Entities {
			var turns []string
			for _, turn := range e.Turns {
				<-time.After(30 * time.Millisecond)
				var effect, tell string
				switch turn.Command {
				case "work", "":
				case "tell":
					tell = `{"type":"slow","id":"held","command":"hold","message":null}`
				case "hold":
					s.holding.Store(true)
					select {
					case <-s.release:
					case <-r.Context().Done():
					}
				default:
					effect = fmt.Sprintf(`{"name":%q,"message":null,"attempts":1,"then":"done"}`, turn.Command)
				}
				turns = append(turns, `{"reply":null,"effects":[`+effect+`],"tells":[`+tell+`]}`)
			}
			entities = append(entities, `{"turns":[`+strings.Join(turns, ",")+`]}`)
		}
		fmt.Fprintf(w, `{"entities":[%s]}`, strings.Join(entities, ","))
	}
}

// checkEffects checks that neither an unknown effect nor a stopping service uses up an effect's only attempt.
func (s *slowService) checkEffects(n *node) {
	t := n.c.t
	run := func(effect string, calls int) {
		n.must(http.MethodPost, "/entities/slow/"+effect+"?timeout=20s", fmt.Appendf(nil, `{%q:null}`, effect), nil)
		eventually(t, "calls of "+effect, func() error {
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.calls[effect] < calls {
				return fmt.Errorf("%d of %d", s.calls[effect], calls)
			}
			return nil
		})
	}
	awaitLibrary := func(want string) {
		eventually(t, "the library answers "+want, func() error {
			var answer json.RawMessage
			err := (&node{http: s.library.address}).do(http.MethodPost, "/",
				[]byte(`{"v":1,"op":"effect","type":"slow","id":"a","name":"waiting","message":null,"key":"k"}`),
				&answer)
			if got := fmt.Sprint(string(answer), err); !strings.Contains(got, want) {
				return errors.New(got)
			}
			return nil
		})
	}
	run("missing", 2)
	run("wait", 1) // keeps the library from exiting
	awaitLibrary(`"value":1`)
	require.NoError(t, s.library.cmd.Process.Signal(syscall.SIGTERM))
	awaitLibrary("stopping")
	run("waiting", 2)
	s.library.kill()
}

// checkShutdown stops the only host while it handles a tell, which a stopping shard does not abandon. Until that turn
// ends, the caller still routes to the owner. So messages wait there, and it is the owner that refuses them.
func (s *slowService) checkShutdown(caller, owner *node) {
	t := caller.c.t
	const path, work = "/entities/slow/last?timeout=", `{"work":null}`
	eventually(t, "the overload ends", func() error {
		return caller.do(http.MethodPost, "/entities/slow/teller?timeout=30s", []byte(`{"tell":null}`), nil)
	})
	eventually(t, "a turn that blocks", func() error {
		if !s.holding.Load() {
			return errors.New("it has not begun")
		}
		return nil
	})
	owner.signal(syscall.SIGTERM)
	const expired = "was not served in time, and the message was not executed: it is homed on node owner ("
	caller.awaitRefusal("deadline", path+"2s", work, expired)

	refused := make(chan error, 1)
	go func() { refused <- caller.do(http.MethodPost, path+"30s", []byte(work), nil) }()
	caller.awaitRefusal("deadline of a later message", path+"2s", work, expired)
	close(s.release)
	require.ErrorContains(t, <-refused, "the node is stopping, and no other node could take shard 0 of slow")
	require.Zero(t, owner.awaitEnd())
}
