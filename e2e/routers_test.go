//go:build linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/pagetest"
)

// service is what the routees of all nodes post to. It outlives them, and so knows what they have handled.
type service struct {
	*httptest.Server
	mu   sync.Mutex
	seen map[string][]string // number of a message → nodes that handled it
	free chan struct{}       // closed: what is held may end
}

// held is a message that is handled until the service's free is closed.
const held = "-1"

func newService(t *testing.T) *service {
	s := &service{seen: map[string][]string{}, free: make(chan struct{})}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		number, err := io.ReadAll(r.Body)
		if err != nil { // the node is gone: it has not handled it
			return
		}
		node := strings.Trim(r.URL.Path, "/")
		s.mu.Lock()
		s.seen[string(number)] = append(s.seen[string(number)], node)
		s.mu.Unlock()
		if string(number) == held {
			select {
			case <-s.free:
			case <-r.Context().Done():
			}
		}
		fmt.Fprintf(w, "%q", node)
	}))
	t.Cleanup(s.Close)
	return s
}

// asks are messages that were asked through the router "count", each with a number of its own.
type asks struct {
	t    *testing.T
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu      sync.Mutex
	next    int
	replied map[string]string // number → node that answered
	failed  map[string]error
}

const askers = 8

// start has clients ask, each through its own node by turns; timeout is that of an ask.
func (s *service) start(t *testing.T, first int, timeout string, via ...*node) *asks {
	ctx, cancel := context.WithCancel(t.Context())
	a := &asks{t: t, stop: cancel, next: first, replied: map[string]string{}, failed: map[string]error{}}
	for i := range askers {
		a.wg.Go(func() {
			for ctx.Err() == nil {
				a.mu.Lock()
				a.next++
				number := fmt.Sprint(a.next)
				a.mu.Unlock()
				var by string
				err := via[i%len(via)].do(http.MethodPost, "/routers/count?timeout="+timeout, []byte(number), &by)
				a.mu.Lock()
				if err == nil {
					a.replied[number] = by
				} else {
					a.failed[number] = err
				}
				a.mu.Unlock()
			}
		})
	}
	t.Cleanup(func() { cancel(); a.wg.Wait() })
	return a
}

// progress waits until n more are answered.
func (a *asks) progress(n int) {
	a.t.Helper()
	count := func() int { a.mu.Lock(); defer a.mu.Unlock(); return len(a.replied) }
	want := count() + n
	eventually(a.t, fmt.Sprint(n, " more asks are answered"), func() error {
		if count() < want {
			return errNotYet
		}
		return nil
	})
}

// end stops the load, and holds what was answered against what was handled:
// nothing twice, and nothing that was answered not at all.
func (a *asks) end(s *service) (failed []error) {
	a.t.Helper()
	a.stop()
	a.wg.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	for number, by := range a.replied {
		require.Equal(a.t, []string{by}, s.seen[number], "message %s", number)
	}
	for number, err := range a.failed {
		require.LessOrEqual(a.t, len(s.seen[number]), 1, "message %s", number)
		failed = append(failed, err)
	}
	a.t.Logf("%d answered, %d failed: %v", len(a.replied), len(failed), errors.Join(failed...))
	return failed
}

// awaitRoutees waits until a node's router takes exactly these.
func (n *node) awaitRoutees(want ...string) {
	n.c.t.Helper()
	eventually(n.c.t, fmt.Sprintf("the routers of %s take %v", n.name, want), func() error {
		var v struct {
			Routers []struct {
				Routees []struct {
					Node  string
					Taken bool
				}
			}
		}
		if err := n.get("/routers", &v); err != nil {
			return err
		}
		var have []string
		for _, r := range v.Routers[0].Routees {
			if r.Taken {
				have = append(have, r.Node)
			}
		}
		if !slices.Equal(have, want) {
			return fmt.Errorf("they take %v", have)
		}
		return nil
	})
}

// On three processes docs/entities/routers.md does what it says; a node that ends in order
// takes nothing with it; one that is killed takes what it had been sent, and no more.
func TestRouters(t *testing.T) {
	page := read(t, "entities/routers.md")
	s, c := newService(t), newCluster(t, quick...)
	file := filepath.Join(t.TempDir(), "node.toml")
	text := shipped(t) + "\n[[router]]\nname = \"count\"\npath = \"/count\"\n"
	for _, m := range regexp.MustCompile("(?s)```toml\n(.*?)```").FindAllStringSubmatch(page, -1) {
		text += "\n" + m[1]
	}
	for _, name := range []string{"a", "b", "c"} {
		n := c.add(name)
		own := fmt.Sprintf("%s\n[[routee]]\npath = \"/count\"\nhandler = \"http\"\nurl = \"%s/%s\"\nworkers = 4\n",
			text, s.URL, name)
		n.config = file + "." + name
		require.NoError(t, os.WriteFile(n.config, []byte(own), 0o600))
		n.start()
	}
	nodes := c.nodes
	for _, n := range nodes {
		n.awaitReady()
		n.awaitRoutees("a", "b", "c")
	}

	reader := pagetest.Runner{Dir: t.TempDir(), Env: []string{"PATH=" + commands + string(os.PathListSeparator) +
		os.Getenv("PATH"), "DROVER_ADDRESS=" + nodes[0].http},
		Again: func(line string) bool { return strings.HasSuffix(line, " list") }}
	steps := 0
	for _, step := range pagetest.Steps(page) {
		if step.Line != "" {
			step.Line = strings.ReplaceAll(step.Line, "localhost:8080", nodes[0].http)
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			_, err := reader.Do(ctx, step)
			cancel()
			require.NoError(t, err)
			steps++
		}
	}
	require.Equal(t, 12, steps)

	a, b, gone := nodes[0], nodes[1], nodes[2]
	load := s.start(t, 0, "30s", a, b)
	load.progress(300)
	load.mu.Lock()
	by := map[string]int{}
	for _, node := range load.replied {
		by[node]++
	}
	load.mu.Unlock()
	for _, n := range nodes {
		require.Greater(t, 6*by[n.name], by["a"]+by["b"]+by["c"], "messages are spread: %v", by)
	}
	gone.terminate()
	a.awaitRoutees("a", "b")
	load.progress(100)
	require.Empty(t, load.end(s), "asks that were lost with a node that ended in order")

	gone.start()
	gone.awaitReady()
	for _, n := range nodes {
		n.awaitRoutees("a", "b", "c")
	}
	answers := make(chan error, 2*len(nodes))
	hold := func(all int) {
		for range nodes {
			go func() { answers <- a.do(http.MethodPost, "/routers/count?timeout=5m", []byte(held), nil) }()
		}
		eventually(t, "each node has a message that it does not get done", func() error {
			s.mu.Lock()
			defer s.mu.Unlock()
			if len(s.seen[held]) < all {
				return errNotYet
			}
			return nil
		})
	}
	// One that stands still, with its connections, is given up.
	hold(len(nodes))
	gone.pause()
	require.ErrorContains(t, <-answers, "node c: the node is gone")
	gone.resume()
	a.awaitRoutees("a", "b", "c")
	// One that ends in order, and is killed before it is done, is waited for no longer than that.
	hold(2 * len(nodes))
	gone.signal(syscall.SIGTERM)
	a.awaitMembers(map[string]string{"a": "up", "b": "up", "c": "left"})
	gone.kill()
	require.ErrorContains(t, <-answers, "node c: the node is gone")
	close(s.free)
	for range 2 * (len(nodes) - 1) {
		require.NoError(t, <-answers)
	}
	gone.start()
	gone.awaitReady()
	a.awaitRoutees("a", "b", "c")
	gone.awaitRoutees("a", "b", "c")
	// Only a leader gives a node up, and between the promotions of b and c the loss of b would cost the quorum.
	eventually(t, "all vote", func() error { return voters(a, 3) })

	load = s.start(t, 1_000_000, "5m", a, gone)
	load.progress(300)
	b.kill()
	load.progress(300)
	lost := load.end(s) // which does not take the five minutes
	assert.LessOrEqual(t, len(lost), askers, "no asker lost more than the one that was on its way")
	for number, err := range load.failed {
		if strings.Contains(err.Error(), "no connection to node b") { // it was still queued when b died
			assert.ErrorContains(t, err, "it was not executed")
			s.mu.Lock()
			assert.Empty(t, s.seen[number], "message %s", number)
			s.mu.Unlock()
			continue
		}
		assert.ErrorContains(t, err, "node b: the node is gone")
		assert.ErrorContains(t, err, "retry only if the message is idempotent")
	}
	load = s.start(t, 2_000_000, "30s", a, gone)
	load.progress(100)
	require.Empty(t, load.end(s))
	for number, by := range load.replied {
		require.NotEqual(t, b.name, by, number)
	}
}
