package node

import (
	"context"
	"errors"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/worker"
)

// bodyFor returns the reply to a GET with a token.
func (m *member) bodyFor(t *testing.T, token, path string) string {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+m.addr.HTTP+path, nil)
	require.NoError(t, err)
	r.Header.Set("Authorization", "Bearer "+token)
	reply, err := bubble.Client(t).Do(r)
	require.NoError(t, err)
	defer reply.Body.Close()
	body, err := io.ReadAll(reply.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, reply.StatusCode, "%s: %s", path, body)
	return string(body)
}

// What a worker says of a failed start, a failed preparation or its health may quote the data of any of its names.
func TestAWorkersTextNeedsThePermissionOfTheData(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const secret = "hunter2"
		f := newFleetWithBuiltins(t)
		a := f.start(f.withNamedPoller("a"))
		f.settled()
		start := func(name string) {
			f.startPoller(name, "east", func(c *worker.Config) {
				c.Prepare = true
				c.Handle = func(ctx context.Context, s *worker.Shard) error {
					if s.Name() == "a:broken" || name == "w2" {
						return errors.New("cannot open rtsp://admin:" + secret + "@camera")
					}
					if err := s.Take(ctx); err != nil {
						return err
					}
					s.Ready()
					<-ctx.Done()
					return nil
				}
				if name == "w3" {
					c.Health = func(context.Context) error { return errors.New("cannot log in with " + secret) }
				}
			})
		}
		start("w1")
		names := []spec.NamePut{{Name: "a:broken"}, {Name: "a:1"}, {Name: "a:2"}, {Name: "a:3"}, {Name: "a:4"}}
		operate(t, a, spec.EditNames, spec.EditRequest{Type: "poller", Put: names})
		bubble.Sleep(20 * time.Second)
		start("w2")
		start("w3")
		bubble.Sleep(2 * time.Minute)
		require.True(t, a.log.contains("been aborted"), "no preparation has failed")

		a.http.SetTokens(config.Tokens{
			Admin: []config.Secret{"admin"}, Read: []config.Secret{"read"},
			Client: []config.Secret{"client", "writer", "reader", "tenant"},
			Scopes: map[config.Secret]*config.Scope{
				"writer": {Types: []string{"poller"}}, "reader": {ReadOnly: true}, "tenant": {Prefix: "a:"},
			},
		})
		const list = "/shards/poller?prefix=a:"
		withText := []string{list, "/cluster/shards/poller/explain?name=a:broken", "/cluster/workers", "/cluster/load"}
		for _, path := range withText {
			assert.Contains(t, a.bodyFor(t, "admin", path), secret, path)
		}
		paths := append(withText, "/cluster/events?follow=false", "/cluster/shards?type=poller", "/metrics", "/readyz",
			"/cluster/strategies", "/cluster/map/poller")
		for _, it := range names {
			paths = append(paths, "/cluster/shards/poller/explain?name="+it.Name)
		}
		for _, path := range paths {
			assert.NotContains(t, a.bodyFor(t, "read", path), secret, path)
		}
		for token, sees := range map[string]bool{"client": true, "writer": true, "reader": false, "tenant": false} {
			body := a.bodyFor(t, token, list)
			assert.Contains(t, body, `"failure"`, token)
			if sees {
				assert.Contains(t, body, secret, token)
			} else {
				assert.NotContains(t, body, secret, token)
			}
		}
		assert.False(t, a.log.contains(secret), "the node's log has the text")
	})
}
