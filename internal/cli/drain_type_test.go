package cli

import (
	"bytes"
	"context"
	"log/slog"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
)

// typeDrainer is a cluster in which b keeps shards of other types, and lists the next drains each time it is asked.
type typeDrainer struct {
	*httpapitest.Node
	drains [][]spec.TypeDrainView
	asked  atomic.Int64
}

func (d *typeDrainer) Register(s *httpapi.Server) {
	d.Node.Register(s)
	httpapi.Handle(s, spec.Members, httpapi.NoRequest(d.Members))
}

func (d *typeDrainer) Members(context.Context) (spec.MembersView, error) {
	drains := d.drains[min(int(d.asked.Add(1)), len(d.drains))-1]
	b := spec.MemberView{Name: "b", State: spec.MemberUp, Shards: 9, DrainingTypes: drains}
	return spec.MembersView{Members: []spec.MemberView{b}}, nil
}

// busyDrainer is a cluster in which the last shard of b waits for its clients during the first looks.
type busyDrainer struct {
	*httpapitest.Node
	asked atomic.Int64
}

func (d *busyDrainer) Register(s *httpapi.Server) {
	d.Node.Register(s)
	httpapi.Handle(s, spec.Members, httpapi.NoRequest(func(context.Context) (spec.MembersView, error) {
		b := spec.MemberView{Name: "b", State: spec.MemberDraining, Messages: new(uint64)}
		if d.asked.Add(1) <= 6 {
			b.Shards, b.Waiting = 1, &spec.WaitingView{Shards: 1, SecondsLeft: 43}
		}
		return spec.MembersView{Members: []spec.MemberView{b}}, nil
	}))
	httpapi.Handle(s, spec.Replication, httpapi.NoRequest(noStandbys))
}

func noStandbys(context.Context) (spec.ReplicationView, error) { return spec.ReplicationView{}, nil }

// Six looks take longer than the timeout.
func TestDrainOutlastsWaitingShards(t *testing.T) {
	node := &busyDrainer{Node: &httpapitest.Node{}}
	server := httptest.NewServer(httpapi.New(config.Default().HTTP, node, "v1", slog.New(slog.DiscardHandler)))
	defer server.Close()
	var out bytes.Buffer
	run([]string{"cluster", "drain", "b", "--wait", "1s", "--address", server.URL}, strings.NewReader(""), &out, &out)
	assert.Contains(t, out.String(), "b has no shards and no messages")
}

func TestMembersShowPersistentDrains(t *testing.T) {
	var out bytes.Buffer
	assert.NoError(t, printPersistentDrains(&out, []spec.MemberView{
		{Name: "a", State: spec.MemberDraining}, {Name: "b", State: spec.MemberDraining, PersistentDrain: true},
	}))
	assert.Equal(t, "the drain of b outlasts restarts; to end it: drover cluster drain b --undo\n", out.String())
}

// --wait follows the shards and standbys of its type alone, and does not take a canceled drain for a complete one.
// The cases run in turn: closing a server also closes connections of http.DefaultTransport, which they share.
func TestDrainOfAType(t *testing.T) {
	type drains = []spec.TypeDrainView
	other := spec.TypeDrainView{Type: "cart", Shards: 1}
	standby := spec.TypeDrainView{Type: "counter", Standbys: 1}
	const wait = "cluster drain b --type counter --wait 1m"
	for _, tc := range []struct {
		line, want string
		drains     []drains
	}{
		{wait, "b has no shards and no standbys of counter\n", []drains{nil, {standby}, {other, {Type: "counter"}}}},
		{wait, "the drain of counter ended early", []drains{{standby}, {other}}},
		{"cluster members", "\nb is draining counter: 0 shards and 1 standby left\n", []drains{{standby}}},
	} {
		t.Run(tc.line, func(t *testing.T) {
			node := &typeDrainer{Node: &httpapitest.Node{}, drains: tc.drains}
			server := httptest.NewServer(httpapi.New(config.Default().HTTP, node, "v1", slog.New(slog.DiscardHandler)))
			defer server.Close()
			var out bytes.Buffer
			run(append(strings.Fields(tc.line), "--address", server.URL), strings.NewReader(""), &out, &out)
			assert.Contains(t, out.String(), tc.want)
			assert.EqualValues(t, len(tc.drains), node.asked.Load())
		})
	}
}
