package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/storage/backup/schedule"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/internal/storage/replica"
	"github.com/droverhq/drover/sharding"
)

const callErasure = "erasure/1" // nothing → spec.NodeErasureView

// The reasons why a node may not know of a purge yet.
const (
	erasureSilent = "it does not answer: start or upgrade it, or erase its disk and forget it"
	erasureBehind = "its replicas are not in sync, and may have missed a purge"
	erasureFailed = "its store is unavailable: "
)

// erasureAPI reports whether purged data has left the disks.
type erasureAPI struct {
	fanOut
	session  Session
	replicas *replica.Store // nil if no type uses the embedded storage engine
	types    []config.Type
	feeds    Projections
	purges   *schedule.PurgeLog

	mu           sync.Mutex
	pendingSince time.Time // zero if the latest status was done
	setAside     []string  // as of the latest request, which has listed the disk
}

func newErasureAPI(c Config) *erasureAPI {
	a := &erasureAPI{fanOut: newFanOut(c), session: c.Session, replicas: c.Replicas, types: c.File.Types}
	a.feeds, a.purges = c.Projections, c.Purges
	c.Mux.Handle(callErasure, func(context.Context, transport.Peer, []byte) ([]byte, error) {
		return cbor.Marshal(a.local(a.requestErasure))
	})
	if a.replicas != nil {
		a.replicas.OnPurge(a.announce)
	}
	return a
}

// announce has each node erase what moves and splits have left, and reports whether it has reached all.
func (a *erasureAPI) announce(ctx context.Context) bool {
	v, err := a.get(ctx, spec.None{})
	return err == nil && !slices.ContainsFunc(v.Nodes, func(n spec.NodeErasureView) bool {
		return n.Why == erasureSilent || n.Why == erasureBehind || strings.HasPrefix(n.Why, erasureFailed)
	})
}

func (a *erasureAPI) register(s *httpapi.Server) { httpapi.Handle(s, spec.Erasure, a.get) }

func (a *erasureAPI) get(ctx context.Context, _ spec.None) (v spec.ErasureView, _ error) {
	var others []sharding.NodeID
	v.Nodes, others = queryNodes[spec.NodeErasureView](ctx, a.fanOut, callErasure)
	for _, m := range slices.Concat(a.peers.Members(), a.peers.Missing()) {
		others = append(others, m.Name)
	}
	for _, name := range others {
		if !slices.ContainsFunc(v.Nodes, func(n spec.NodeErasureView) bool { return n.Node == name }) {
			v.Nodes = append(v.Nodes, spec.NodeErasureView{Node: name, Why: erasureSilent})
		}
	}
	slices.SortFunc(v.Nodes, func(x, y spec.NodeErasureView) int { return cmp.Compare(x.Node, y.Node) })
	v.Done = !slices.ContainsFunc(v.Nodes, func(n spec.NodeErasureView) bool { return !n.Done })
	for _, t := range a.types {
		if t.Persistence == config.PersistPostgres {
			v.Warnings = append(v.Warnings, "type "+t.Name+" is in PostgreSQL, whose files Drover does not erase")
		}
	}
	return v, nil
}

// ErasureAge returns for how long this node's status has not been done. It starts no erasure, and waits for no disk.
func (b *Backend) ErasureAge() time.Duration {
	a, since := b.erasure, time.Now()
	a.mu.Lock()
	defer a.mu.Unlock()
	v := a.local(func() (pebblestore.ErasureStatus, error) {
		status := a.replicas.PendingErasure()
		status.SetAside, since = a.setAside, cmp.Or(status.Since, since)
		return status, nil
	})
	if v.Why == "" || a.pendingSince.IsZero() { // without an obstacle, the oldest erasure counts
		a.pendingSince = since
	}
	if v.Done {
		a.pendingSince = time.Time{}
		return 0
	}
	return time.Since(a.pendingSince)
}

func (a *erasureAPI) requestErasure() (pebblestore.ErasureStatus, error) {
	status, err := a.replicas.Erasure()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.setAside = status.SetAside
	return status, err
}

func (a *erasureAPI) local(disk func() (pebblestore.ErasureStatus, error)) spec.NodeErasureView {
	v := spec.NodeErasureView{Node: a.self.Node, Done: true}
	if n := a.purges.Unrecorded(); n > 0 {
		v.Done, v.Why = false, fmt.Sprintf("a backup location lacks the records of purges (%d): see drover cluster "+
			"backups", n)
	}
	if a.replicas == nil {
		return v
	}
	for _, t := range a.types {
		if p := a.feeds.Projections(sharding.TypeName(t.Name)); p != nil && p.Unswept() {
			v.Why = fmt.Sprintf("it is still checking %s for the rows of removed indexes and feeds", t.Name)
		}
	}
	for _, f := range a.feeds.ProjectionStatus() { // the marks of undelivered entries have their keys
		if f.Purges > 0 || f.More {
			v.Why = fmt.Sprintf("feed %s may not have delivered a purge: see drover feed status %s", f.Name, f.Type)
		}
	}
	// First, because a replica that catches up requests its erasure.
	behind := a.session.Now() >= a.session.Authority().LeaseUntil || a.replicas.Health().Recovering > 0
	status, err := disk()
	switch {
	case err != nil:
		v.Why = erasureFailed + err.Error()
	case status.Failure != nil:
		v.Why = status.Failure.Error()
	case behind:
		v.Why = erasureBehind
	case len(status.SetAside) > 0:
		v.Why = "it has set data aside: delete " + strings.Join(status.SetAside, ", ") + " once you do not need it"
	}
	if status.Shards > 0 {
		v.Shards, v.Since = status.Shards, status.Since.UTC().Format(time.RFC3339)
	}
	v.Done = v.Shards == 0 && v.Why == ""
	return v
}
