//go:build unix

package node

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/service"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/service/deploy"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// slot is a URL whose code can be replaced.
type slot struct {
	url  string
	code atomic.Pointer[http.Handler]
}

// serveState has a slot run a release whose command "set" stores its message as the state.
func serveState[S any](t *testing.T, at *slot, release string, version int, parts ...durable.Part[S]) {
	parts = append(parts, durable.On(durable.Command[S, S, int]{Name: "set"},
		func(s *S, _ *durable.Turn, next S) (int, error) { *s = next; return 0, nil }))
	handler, err := service.NewHandler(
		durable.New("cart", durable.Options[S]{Version: version, MinVersion: version}, parts...),
		service.WithRelease(release), service.WithLogger(slog.New(slog.DiscardHandler)))
	require.NoError(t, err)
	at.code.Store(&handler)
}

// hideChecks makes the slot's code describe itself as an older library does.
func (s *slot) hideChecks() {
	code := *s.code.Load()
	s.code.Store(new(http.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(bytes.Replace(body, []byte(`"checks"`), []byte(`"absent"`), 1)))
		code.ServeHTTP(w, r)
	}))))
}

// answerChecks makes the slot's code give one reply to all checks, as a library for another language would.
func (s *slot) answerChecks(reply string) {
	code := *s.code.Load()
	s.code.Store(new(http.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		if !bytes.Contains(body, []byte("$drover.check")) {
			code.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"entities":[{"turns":[{"reply":%s}]}]}`, reply)
	}))))
}

// checkedCluster has two nodes, whose type "ticket" runs the first slot.
type checkedCluster struct {
	*desk
	slots [3]*slot
	older string // the URL of a service that cannot check
}

func newCheckedCluster(t *testing.T, first func(*slot), settings ...func(*Config)) *checkedCluster {
	c := &checkedCluster{desk: &desk{fleet: newFleet(t)}, older: startRelease(t, "older", 1).url}
	urls := []string{c.older}
	for i := range c.slots {
		s := &slot{}
		server := bubble.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			(*s.code.Load()).ServeHTTP(w, r)
		}))
		t.Cleanup(server.Close)
		s.url, c.slots[i] = server.URL+"/", s
		urls = append(urls, s.url)
	}
	first(c.slots[0])
	c.configure = func(cfg *Config) {
		cfg.Types = cfg.Types[:1]
		cfg.Types[0].URL, cfg.Types[0].Service.Allow = c.slots[0].url, urls
		for _, set := range settings {
			set(cfg)
		}
	}
	c.open("a", "b")
	return c
}

func (c *checkedCluster) change(op deploy.Op, url string, force bool) (spec.ServiceView, error) {
	change := deploy.Change{Type: "ticket", Op: op, Code: protocol.ServiceCode{URL: url}, Force: force}
	return c.api().ChangeService(c.t.Context(), change, deploy.Upload{})
}

// warnings makes a change, and returns its warnings.
func (c *checkedCluster) warnings(op deploy.Op, url string, force bool) string {
	c.t.Helper()
	v, err := c.change(op, url, force)
	require.NoError(c.t, err)
	return strings.Join(v.Warnings, "\n")
}

type (
	withBalance struct{ Balance int }
	withCents   struct{ Cents int }
)

func newAccounts(t *testing.T) *checkedCluster {
	c := newCheckedCluster(t, func(s *slot) { serveState[withBalance](t, s, "first", 1) })
	for i := range 10 {
		c.ask("ticket", fmt.Sprint(i), "set", `{"Balance":100}`)
	}
	return c
}

// A likely rename is refused, unless it is forced or a rollback. Other differences only cause warnings.
func TestAChangeChecksStoredStates(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newAccounts(t)
		first, next := c.slots[0].url, c.slots[1].url
		serveState[withCents](t, c.slots[1], "renamed", 1)
		_, err := c.change(deploy.Swap, next, false)
		requireProblem(t, err, problem.Conflict, `"Balance"`)
		assert.Contains(t, c.warnings(deploy.Shadow, next, false), `"Balance"`)
		_, err = c.change(deploy.Promote, "", false)
		requireProblem(t, err, problem.Conflict, `"Cents"`)
		assert.Contains(t, c.warnings(deploy.Promote, "", true), `"Balance"`)

		// The active code has already lost the field, so a further release does no harm.
		serveState[struct{ Cents, Limit int }](t, c.slots[2], "added", 1)
		assert.Contains(t, c.warnings(deploy.Swap, c.slots[2].url, false), `"Balance"`)

		for _, op := range []deploy.Op{deploy.Rollback, deploy.Swap} {
			c.warnings(deploy.Swap, first, true)
			c.warnings(deploy.Swap, next, true)
			for i := range 10 {
				c.load(spec.ImportRequest{Type: "ticket", Overwrite: true},
					fmt.Sprintf(`{"id":"%d","state":{"Cents":1}}`, i))
			}
			if op == deploy.Rollback {
				c.warnings(op, first, false)
				continue
			}
			_, err = c.change(op, first, false)
			requireProblem(t, err, problem.Conflict, `"Cents"`)
			c.warnings(op, first, true)
		}

		serveState[struct{ Cents string }](t, c.slots[2], "retyped", 1)
		assert.Contains(t, c.warnings(deploy.Shadow, c.slots[2].url, false), "cannot read 10 of 10")
		c.warnings(deploy.Swap, next, true)
		_, err = c.change(deploy.Swap, c.slots[2].url, false)
		requireProblem(t, err, problem.Conflict, "reads none of 10")
		c.warnings(deploy.Swap, c.slots[2].url, true)
		c.warnings(deploy.Swap, next, false)
		c.warnings(deploy.Rollback, "", false)
		assert.Contains(t, c.warnings(deploy.Swap, c.older, false), "were not checked")
	})
}

func TestARenameIsJudgedByMostStates(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newAccounts(t)
		c.load(spec.ImportRequest{Type: "ticket"}, `{"id":"stray","state":{"Cents":1}}`)
		serveState[withCents](t, c.slots[1], "renamed", 1)
		_, err := c.change(deploy.Swap, c.slots[1].url, false)
		requireProblem(t, err, problem.Conflict, `"Balance"`)
	})
}

func TestKeysOfAMapAreNotRenamed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newAccounts(t)
		c.slots[0].answerChecks(`{"keys":["red"]}`)
		serveState[withBalance](t, c.slots[1], "next", 1)
		c.slots[1].answerChecks(`{"unknown":["red"],"missing":["general"]}`)
		c.warnings(deploy.Swap, c.slots[1].url, false)
	})
}

// A rename in the output of an upgrade causes a warning at a higher version, and a refusal at the same one.
func TestOlderStatesAreCompared(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newAccounts(t)
		serveState[withCents](t, c.slots[1], "higher", 2)
		c.slots[1].answerChecks(`{"unknown":["Note"],"missing":["Limit"]}`)
		change := deploy.Change{Type: "ticket", Op: deploy.Swap, OneWay: true}
		change.Code.URL = c.slots[1].url
		v, err := c.api().ChangeService(t.Context(), change, deploy.Upload{})
		require.NoError(t, err)
		assert.Contains(t, fmt.Sprint(v.Warnings), `"Note"`)

		serveState[withCents](t, c.slots[2], "same", 2)
		c.slots[2].answerChecks(`{"unknown":["Note","Cents"],"missing":["Limit","Total"]}`)
		_, err = c.change(deploy.Swap, c.slots[2].url, false)
		requireProblem(t, err, problem.Conflict, `"Total"`)
	})
}

func TestARenamedCollectionIsRefusedIfItHasEntries(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newAccounts(t)
		c.slots[0].answerChecks(`{"collections":["c"]}`)
		serveState[withBalance](t, c.slots[1], "next", 1)
		c.slots[1].answerChecks(`{"collections":["lines"]}`)
		assert.Contains(t, c.warnings(deploy.Swap, c.slots[1].url, false), `"c"`)
		c.warnings(deploy.Rollback, "", false)
		c.load(spec.ImportRequest{Type: "ticket"}, entryLines("3", 1, "1"))
		_, err := c.change(deploy.Swap, c.slots[1].url, false)
		requireProblem(t, err, problem.Conflict, `"c"`)
		c.warnings(deploy.Swap, c.slots[1].url, true)
	})
}

func TestARefusalSuggestsARevertOnlyWithAHistory(t *testing.T) {
	for keep, hint := range map[time.Duration]string{0: "no history", time.Hour: "--to-version 1"} {
		bubble.Test(t, func(t *testing.T) {
			c := newCheckedCluster(t, func(s *slot) { serveState[withCents](t, s, "first", 2) },
				func(cfg *Config) { cfg.Types[0].History = keep })
			c.ask("ticket", "a", "set", `{"Cents":1}`)
			serveState[withCents](t, c.slots[1], "older", 1)
			_, err := c.change(deploy.Swap, c.slots[1].url, true)
			var refusal *client.Error
			require.ErrorAs(t, err, &refusal)
			assert.Contains(t, refusal.Hint(), hint)
		})
	}
}

func TestARefusalSaysIfTheActiveCodeWasNotCompared(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newAccounts(t)
		c.slots[0].hideChecks()
		serveState[withCents](t, c.slots[1], "renamed", 1)
		_, err := c.change(deploy.Swap, c.slots[1].url, false)
		requireProblem(t, err, problem.Conflict, "could not be compared")
	})
}

func TestCodeThatIsReplacedBehindItsURLIsChecked(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newAccounts(t)
		serveState[struct{ Balance, Limit int }](t, c.slots[1], "added", 1)
		assert.Empty(t, c.warnings(deploy.Swap, c.slots[1].url, false))
		await := func(warns bool) {
			require.Eventually(t, func() bool {
				warnings := fmt.Sprint(c.all()[0].service(t).Warnings)
				assert.NotContains(t, warnings, "Balance", "a name may be data")
				return strings.Contains(warnings, "1 (drover service swap ticket "+c.slots[1].url) == warns
			}, time.Minute, time.Second)
		}
		serveState[withCents](t, c.slots[1], "renamed", 1)
		await(true)
		assert.Contains(t, c.warnings(deploy.Swap, c.slots[1].url, false), `"Balance"`)
		serveState[withBalance](t, c.slots[1], "fixed", 1)
		await(false)
	})
}
