package client_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/client"
	"github.com/droverhq/drover/sharding"
)

// classOf names an error as a caller would tell it apart. Not done comes first, since that is the dangerous answer.
func classOf(err error) string {
	e, refused := errors.AsType[*sharding.EntityError](err)
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, sharding.ErrUnavailable):
		return "unavailable"
	case errors.Is(err, sharding.ErrBadMessage):
		return "bad"
	case errors.Is(err, sharding.ErrNoType):
		return "no type"
	case refused:
		return "refused " + e.Code
	case errors.Is(err, sharding.ErrGone):
		return "gone"
	case errors.Is(err, context.DeadlineExceeded):
		return "timeout"
	case errors.Is(err, context.Canceled):
		return "canceled"
	}
	return "other"
}

func TestRetriesAndRedirects(t *testing.T) {
	plain := mapOf("a", 5, false)
	for _, tc := range []struct {
		name, shardMap, answers string
		want                    string
		requests                string // "…" at the end: and more
		next                    string // where the next call goes
	}{
		{"to the owner", "", "ok", "ok", "a!", "a!"},
		{"refused", "", "entity-error", "refused no", "a!", ""},
		{"bad message", "", "bad-message", "bad", "a!", ""},
		{"no type", "{}", "unknown-type", "no type", "seed", ""},
		{"wrong token", "", "unauthorized", "other", "a! seed", ""},
		{"another cluster", plain, "not-found, ok", "ok", "a! seed", ""},
		{"another cluster's token", plain, "unauthorized, ok", "ok", "a! seed", ""},
		{"another program", plain, "foreign, ok", "ok", "a! seed", ""},
		{"owner on loopback", mapOf("127.0.0.1", 5, true), "ok", "ok", "seed", "seed"},
		{"owner on localhost", mapOf("LocalHost", 5, true), "ok", "ok", "seed", ""},
		{"owner on any address", mapOf("[::]", 5, true), "ok", "ok", "seed", ""},
		{"redirect to loopback", "", "moved [::1] 6, ok", "ok", "a! a", ""},
		{"not done", plain, "unavailable, ok", "ok", "a! seed", ""},
		{"never done", "", "unavailable", "unavailable", "a! seed a…", ""},

		{"broken connection", "", "break, ok", "ok", "a! seed", ""},
		{"owner hangs", "", "hang, ok", "ok", "a! seed", ""},
		{"all hang", "", "hang", "timeout", "a! seed a", ""},
		{"unknown stays unknown", "", "unknown-outcome, unavailable", "gone", "a! seed…", ""},
		{"unknown, then rejected", "", "internal, unauthorized", "gone", "a! seed", ""},
		{"unknown, then refused", "", "break, entity-error", "refused no", "a! seed", ""},
		{"failed", "", "failed", "refused ", "a!", ""},
		{"unknown, then failed", "", "break, failed", "gone", "a! seed", ""},
		{"unknown, then bad", "", "break, bad-message", "gone", "a! seed", ""},
		{"not durable", plain, "break, ok", "gone", "a!", ""},
		{"not durable, slow", plain, "hang, ok", "timeout", "a!", ""},
		{"not durable, a proxy's 503", plain, "proxy, ok", "gone", "a!", ""},
		{"no map", "{}", "break, ok", "gone", "seed", ""},

		{"moved", "", "moved b 6, ok", "ok", "a! b!", "b!"},
		{"ask", "", "ask b 5, ok", "ok", "a! b!", "a!"},
		{"older epoch", "", "moved b 4, ok", "ok", "a! a", "a!"},
		{"back and forth", "", "ask b 5, moved a 5, ok", "ok", "a! b! b", "a!"},
		{"bad address", "", "moved b/c 6, ok", "ok", "a! a", ""},
		{
			"six redirects", "", "moved b 6, moved c 7, moved d 8, moved e 9, moved f 10, moved g 11, ok", "ok",
			"a! b! c! d! e! f! f", "g!",
		},
		{"owner refuses connections", mapOf("dead", 5, false), "ok", "ok", "seed", "seed"},
		{"owner is unreachable", mapOf("void", 5, false), "ok", "ok", "seed", "seed"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inCluster(t, nil, func(t *testing.T, c *cluster) {
				if tc.shardMap != "" {
					c.shardMap = tc.shardMap
				}
				c.script(strings.Split(tc.answers, ", ")...)
				began := time.Now()
				err := c.call(t.Context())
				assert.Equal(t, tc.want, classOf(err), "%v", err)
				assert.LessOrEqual(t, time.Since(began), 30*time.Second, "of the bubble's time")
				got := strings.Join(c.requests(), " ")
				if want, more := strings.CutSuffix(tc.requests, "…"); !more || !strings.HasPrefix(got, want) {
					assert.Equal(t, tc.requests, got)
				}
				c.set(func() {
					assert.Len(t, slices.Compact(c.keys), 1, "all attempts have the same key")
					assert.Equal(t, strings.Contains(c.shardMap, "false"), c.keys[0] == "")
				})
				if tc.next != "" {
					advance(2 * time.Second)
					c.script("moved z 1", "ok") // the outdated map is fetched again, and must not count
					require.NoError(t, c.call(t.Context()))
					advance(2 * time.Second)
					c.script("ok")
					began = time.Now()
					require.NoError(t, c.call(t.Context()))
					assert.Equal(t, []string{tc.next}, c.requests())
					assert.Zero(t, time.Since(began), "no call waits for a node that is known to be down")
				}
			})
		})
	}
}

// A retry that was not executed says nothing about the first attempt, so its advice would double a write.
func TestUnknownOutcomeOmitsTheHintsOfRetries(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		var retried atomic.Bool
		c.handle = func(w http.ResponseWriter, r *http.Request, _ string) {
			if !retried.Swap(true) {
				answer(w, r, "unknown-outcome")
				return
			}
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = w.Write([]byte(`{"type":"urn:drover:problem:unavailable","detail":"busy","hint":"send it again"}`))
		}
		assert.Regexp(t, "^the outcome is unknown: .*; the last retry: busy$", c.call(t.Context()).Error())
	})
}

func TestOwnerComesBack(t *testing.T) {
	seeds := func(c *client.Config) { c.Addresses = []string{"dead:1", "seed:1"} }
	inCluster(t, seeds, func(t *testing.T, c *cluster) {
		c.shardMap = mapOf("dead", 1, true)
		c.script("ok")
		for range 3 {
			require.NoError(t, c.call(t.Context()))
			advance(2 * time.Second)
			c.set(func() { c.revived = true })
		}
		assert.Equal(t, []string{"seed", "seed", "dead!"}, c.requests())
	})
}

func TestLocalClusterIsRoutedTo(t *testing.T) {
	inCluster(t, func(c *client.Config) { c.Addresses = []string{"localhost:1"} }, func(t *testing.T, c *cluster) {
		c.shardMap = mapOf("127.0.0.1", 1, true)
		c.script("ok")
		require.NoError(t, c.call(t.Context()))
		assert.Equal(t, []string{"127.0.0.1!"}, c.requests())
	})
}

func TestRebuiltCluster(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		c.handle = func(w http.ResponseWriter, r *http.Request, _ string) {
			how := "not-found"
			if r.Header.Get("Drover-Cluster") == map[string]string{"a": "one", "b": "two"}[r.Host] {
				how = "ok"
			}
			answer(w, r, how)
		}
		require.NoError(t, c.call(t.Context()))
		advance(2 * time.Second)
		c.set(func() {
			c.shardMap = strings.Replace(mapOf("b", 1, true), "one", "two", 1)
			handle := c.handle
			c.handle = func(w http.ResponseWriter, r *http.Request, body string) {
				r.Host = strings.Replace(r.Host, "a", "b", 1) // a belongs to the new cluster too
				handle(w, r, body)
			}
		})
		for range 2 {
			require.NoError(t, c.call(t.Context()))
			advance(2 * time.Second)
		}
		assert.Regexp(t, `^a! a! (seed|b) b!$`, strings.Join(c.requests(), " "))
	})
}

func TestRepeatsEndBeforeTheKeyExpires(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		c.script("hang")
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour)
		defer cancel()
		began := time.Now()
		assert.Equal(t, "timeout", classOf(c.call(ctx)))
		assert.LessOrEqual(t, time.Since(began), 5*time.Minute, "of the bubble's time")
	})
}

// Until the map says "durable", an older node may have ignored the key.
func TestDurabilityCountsFromBeforeTheAttempt(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		c.shardMap = strings.Replace(c.shardMap, `,"durable":true`, "", 1)
		c.script("ok")
		require.NoError(t, c.call(t.Context()))
		advance(2 * time.Second)
		c.set(func() { c.shardMap = mapOf("a", 5, true) })
		c.script("hang")
		assert.Equal(t, "timeout", classOf(c.call(t.Context())))
		assert.Len(t, c.requests(), 1)
		c.script("break", "ok")
		assert.NoError(t, c.call(t.Context()))
	})
}

func TestNoNodeIsUp(t *testing.T) {
	inCluster(t, func(c *client.Config) { c.Addresses = []string{"dead:1"} }, func(t *testing.T, c *cluster) {
		err := c.call(t.Context())
		assert.Equal(t, "unavailable", classOf(err))
		assert.ErrorContains(t, err, "no connection to dead:1: connection refused")
		assert.Equal(t, "unavailable", classOf(c.TellEntity("t", "x", []byte("\x011"))))
	})
}

func TestOptionsAndKeys(t *testing.T) {
	off := func(c *client.Config) { c.DisableRouting, c.DisableAutoKeys = true, true }
	inCluster(t, off, func(t *testing.T, c *cluster) {
		c.script("break", "ok")
		assert.Equal(t, "gone", classOf(c.call(t.Context())))
		c.script("break", "ok")
		key := sharding.NewIncarnation()
		require.NoError(t, c.call(sharding.WithCommand(t.Context(), key, 7)))
		assert.Equal(t, []string{"seed", "seed"}, c.requests())
		assert.Equal(t, []string{key.String() + "-7", key.String() + "-7"}, c.keys)
	})
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		c.script("ok")
		require.NoError(t, errors.Join(c.call(t.Context()), c.call(t.Context())))
		assert.NotEqual(t, c.keys[0], c.keys[1])
		assert.True(t, strings.HasSuffix(c.keys[0], "-18446462598732840961"), "0xffff<<48 marks an automatic key")

		c.script("unavailable", "break", "accepted")
		assert.NoError(t, c.TellEntity("t", "x", []byte("\x011")), "an error would say that it was not sent")
		assert.Len(t, c.requests(), 2, "at most once")

		_, err := c.AskEntity(t.Context(), "t", "x", []byte{0x81, 1})
		assert.Equal(t, "bad", classOf(err))
	})
}

func TestCancelAndClose(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		c.script("hang")
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		assert.Equal(t, "canceled", classOf(c.call(ctx)))
		time.AfterFunc(time.Second, func() { c.Close() })
		assert.Equal(t, "gone", classOf(c.call(t.Context())))
		assert.Equal(t, "unavailable", classOf(c.call(t.Context())))
		assert.Len(t, c.requests(), 2)
	})
}

func TestBadConfig(t *testing.T) {
	one := []string{"a:1"}
	for want, config := range map[string]client.Config{
		"no address":       {},
		"not usable":       {Addresses: []string{"http://a:1/path"}},
		`"ftp://a"`:        {Addresses: []string{"ftp://a"}},
		"mix http":         {Addresses: []string{"a:1", "https://b:1"}},
		"is plain HTTP":    {Addresses: []string{"http://a:1"}, TLS: &tls.Config{}},
		"both TLS":         {Addresses: one, TLS: &tls.Config{}, HTTPClient: &http.Client{}},
		"token has a spac": {Addresses: one, Token: "secret\n"},
	} {
		_, err := client.New(config)
		assert.ErrorContains(t, err, want)
	}
}

func TestTLSAndToken(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, "[%q,%q,%q]", r.Header.Get("Authorization"), r.URL.EscapedPath(), body)
	}))
	defer server.Close()
	c, err := client.New(client.Config{
		Addresses: []string{server.Listener.Addr().String()}, Token: "secret",
		TLS: server.Client().Transport.(*http.Transport).TLSClientConfig,
	})
	require.NoError(t, err)
	defer c.Close()
	for id, path := range map[string]string{"a/b?\xff": "a%2Fb%3F%FF", "..": "%2E%2E"} {
		var seen []string
		require.NoError(t, c.Call(t.Context(), "t", id, map[string]int{"add": 1}, &seen))
		assert.Equal(t, []string{"Bearer secret", "/entities/t/" + path, `{"add":1}`}, seen)
	}
}

func TestWatch(t *testing.T) {
	_, stopping := problemOf("unavailable")
	_, gone := problemOf("unknown-type")
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		c.script(
			"unavailable",
			"data: 1\n\n:\n\nevent: new\ndata: 9\n\ndata: 2\n\ndata: 3", // it breaks off within an event
			"data: 2\n\nevent: refused\ndata: {\"code\":\"no\"}\n\nevent: problem\ndata: "+stopping+"\n\n",
			"data: 4\n\nhang",
			"data: 5\n\nevent: problem\ndata: "+gone+"\n\n",
		)
		var got []string
		for reply, err := range c.Watch(t.Context(), "t", "x", map[string]bool{"get": true}) {
			got = append(got, string(reply)+classOf(err))
		}
		assert.Equal(t, []string{"1ok", "2ok", "refused no", "4ok", "5ok", "no type"}, got)

		c.script("data: 1\n\nhang")
		for range c.Watch(t.Context(), "t", "x", 1) {
			break
		}
		for _, how := range []string{"unavailable", "hang"} {
			c.script(how)
			for _, err := range c.Watch(t.Context(), "t", "x", 1) {
				assert.Equal(t, "unavailable", classOf(err))
			}
		}
	})
}

func TestSlowWatcherSkipsAnswers(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		c.script(strings.Repeat("data: 1\n\ndata: 2\n\n", 100) + "data: 3\n\nhang")
		outdated := 0
		for reply, err := range c.Watch(t.Context(), "t", "x", 1) {
			if require.NoError(t, err); string(reply) == "3" {
				break
			}
			outdated++
			advance(time.Second)
		}
		assert.LessOrEqual(t, outdated, 3)
	})
}

func TestList(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		answers := []string{
			`{"ids":["a"],"next":"1"}`, "break", `{"ids":[],"next":"2"}`, `{"ids":[],"escapedIds":["%FF"]}`,
		}
		var queries, ids []string
		c.handle = func(w http.ResponseWriter, r *http.Request, _ string) {
			c.set(func() { queries = append(queries, r.URL.RawQuery) })
			answer(w, r, answers[len(c.requests())-1])
		}
		for id, err := range c.List(t.Context(), "t", "&") {
			require.NoError(t, err)
			ids = append(ids, id)
		}
		assert.Equal(t, []string{"a", "\xff"}, ids)
		assert.Equal(t, "prefix=%26 after=1&prefix=%26 after=1&prefix=%26 after=2&prefix=%26",
			strings.Join(queries, " "))
	})
}
