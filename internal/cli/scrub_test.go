package cli

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

// scrubbing is a cluster whose node a still scrubs at the first look, and is as in end from then on.
type scrubbing struct {
	httpapitest.Node
	end   spec.NodeHealthView
	looks atomic.Int64
}

func (n *scrubbing) Register(s *httpapi.Server) {
	n.Node.Register(s)
	httpapi.Handle(s, spec.Replication, httpapi.NoRequest(n.Replication))
	httpapi.Handle(s, spec.Scrub, n.Scrub)
}

func (n *scrubbing) Scrub(context.Context, spec.NodeRequest) (spec.NodesHealthView, error) {
	return spec.NodesHealthView{Nodes: []spec.NodeHealthView{{Node: "a", Found: 5}}}, nil
}

func (n *scrubbing) Replication(context.Context) (spec.ReplicationView, error) {
	v := n.end
	if v.Node, v.Scrub.Checked = "a", 7; n.looks.Add(1) == 1 {
		v = spec.NodeHealthView{Node: "a", Found: 5, Scrub: spec.ScrubView{Running: true, Checked: 1, Total: 7}}
	}
	return spec.ReplicationView{Nodes: []spec.NodeHealthView{v}}, nil
}

func TestScrubWaits(t *testing.T) {
	for name, tc := range map[string]struct {
		end  spec.NodeHealthView
		want string
		code int
	}{
		"healthy":      {spec.NodeHealthView{Found: 5}, `^NODE +CHECKED +CORRUPT\na +7 +0\n$`, 0},
		"rebuilt":      {spec.NodeHealthView{Found: 7}, `a +7 +2\n.*found 2 corrupt replicas`, 1},
		"known before": {spec.NodeHealthView{Found: 5, Corrupt: 1}, `found 1 corrupt replica`, 1},
		"restarted":    {spec.NodeHealthView{Incarnation: sharding.Incarnation{1}}, `not scrubbed: a\n`, 1},
	} {
		out, code := against(&scrubbing{end: tc.end}, "cluster", "scrub", "--wait")
		assert.Regexp(t, tc.want, out, name)
		assert.Equal(t, tc.code, code, name)
	}
	n := &httpapitest.Node{}
	_, code := against(n, "cluster", "scrub", "b")
	assert.Zero(t, code)
	assert.Equal(t, []string{"scrub b"}, n.Calls())
}

func TestReplicationStatus(t *testing.T) {
	out, code := against(&httpapitest.Node{}, "cluster", "replication")
	assert.Zero(t, code)
	assert.Regexp(t, `BLOCKED\ncounter +2 +2 +3 +1 +0 +0\n\nNODE .*\na +1 +0 +0 +- +-\n`, out)
	assert.Contains(t, out, "warning: node c did not reply")
}

// dropping is a drained node whose standbys have no replacement, and are dropped one at each look.
type dropping struct {
	copying
	standbys atomic.Int64
}

func (d *dropping) Register(s *httpapi.Server) {
	d.copying.Register(s)
	httpapi.Handle(s, spec.Members, httpapi.NoRequest(d.Members))
	httpapi.Handle(s, spec.Replication, httpapi.NoRequest(d.Replication))
}

func (d *dropping) Members(ctx context.Context) (spec.MembersView, error) {
	v, err := d.copying.Members(ctx)
	v.Active = 5
	return v, err
}

func (d *dropping) Replication(context.Context) (v spec.ReplicationView, _ error) {
	v.Nodes = []spec.NodeHealthView{{Node: "a", Standbys: 9}, {Node: "b", Standbys: int(d.standbys.Add(-1))}}
	return v, nil
}

func TestDrainWaitsForDroppedStandbys(t *testing.T) {
	n := &dropping{}
	n.standbys.Store(3)
	out, code := against(n, "cluster", "drain", "b", "--wait", "1m")
	assert.Zero(t, code, out)
	assert.Zero(t, n.standbys.Load())
}
