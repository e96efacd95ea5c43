package deploy

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	statusTimeout  = 2 * time.Second
	inspectTimeout = time.Second // for the descriptions that a status waits for
)

type statusRequest struct {
	Type        sharding.TypeName `cbor:"0,keyasint,omitempty"` // empty: all
	Differences bool              `cbor:"1,keyasint,omitempty"`
}

// hostStatus is what a host knows of one type.
type hostStatus struct {
	Seq           uint64                       `cbor:"0,keyasint"` // of the record that it has read last
	File          protocol.ServiceCode         `cbor:"1,keyasint"`
	Running       *protocol.ServiceCode        `cbor:"2,keyasint,omitempty"`
	Error         string                       `cbor:"3,keyasint,omitempty"`
	Shadow        spec.ServiceShadowView       `cbor:"4,keyasint"`
	Differences   []spec.ServiceDifferenceView `cbor:"5,keyasint,omitempty"`
	PreviousError string                       `cbor:"6,keyasint,omitempty"` // why this host would refuse a rollback
	RollbackError string                       `cbor:"7,keyasint,omitempty"` // see readReply
	Stats         *hostStats                   `cbor:"8,keyasint,omitempty"`
	Unreadable    int                          `cbor:"9,keyasint,omitempty"`
	Warnings      []string                     `cbor:"10,keyasint,omitempty"`
}

// nodeStatus has the service types that a node hosts.
type nodeStatus map[sharding.TypeName]hostStatus

func (m *Manager) serveStatus(ctx context.Context, q statusRequest) (nodeStatus, error) {
	out := nodeStatus{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for t, h := range m.hosts {
		if q.Type != "" && q.Type != t {
			continue
		}
		wg.Go(func() {
			var s hostStatus
			if q.Differences {
				s = h.status()
			} else {
				s = h.inspect(ctx)
				s.Differences = nil
			}
			mu.Lock()
			defer mu.Unlock()
			out[t] = s
		})
	}
	wg.Wait()
	return out, nil
}

// inspect returns the status after it has asked the active and the previous URL, whose processes may have been
// replaced at any time.
func (h *Host) inspect(ctx context.Context) hostStatus {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	h.mu.Lock()
	r := h.record
	h.mu.Unlock()
	var wg sync.WaitGroup
	wg.Go(func() { h.batcher.Refresh(ctx) })
	previousError := h.checkPrevious(ctx, r.Previous)
	wg.Wait()
	s := h.status()
	if s.Seq == r.Seq {
		s.PreviousError = previousError
	}
	return s
}

// checkPrevious says why the previous code is not at its URL, or returns "". A module cannot change.
func (h *Host) checkPrevious(ctx context.Context, previous *protocol.ServiceCode) string {
	if previous == nil || locationOf(h.resolve(*previous)).isModule() {
		return ""
	}
	l, err := h.load(ctx, *previous, sharding.Member{})
	if err != nil {
		return clip(detailOf(err))
	}
	d, err := h.describe(ctx, l.code)
	if err != nil && ctx.Err() != nil { // a rollback waits longer, and may succeed
		return ""
	} else if err != nil {
		return "the URL gives no description: " + clip(err.Error())
	}
	if found := withDescription(*previous, d); previous.Version != 0 && found != *previous {
		return "the URL now has " + releaseText(found)
	}
	return ""
}

func (m *Manager) statuses(ctx context.Context, of []protocol.MemberRecord, q statusRequest) ([]nodeStatus, []error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	return askAll[nodeStatus](ctx, m.Cluster, of, callStatus, q)
}

// Services lists the service types that this node knows of.
func (m *Manager) Services(ctx context.Context) (spec.ServicesView, error) {
	members := m.Cluster.Up()
	statuses, errs := m.statuses(ctx, members, statusRequest{})
	v := spec.ServicesView{Services: []spec.ServiceView{}}
	for _, t := range m.serviceTypes(members, statuses, errs) {
		r, err := m.read(ctx, readRequest{Type: t})
		if err != nil {
			return v, err
		}
		v.Services = append(v.Services, serviceView(t, r, members, statuses, errs))
	}
	return v, nil
}

// serviceTypes returns the types that a host runs as a service. Without any host's reply, a type stays what it was.
func (m *Manager) serviceTypes(hosts []protocol.MemberRecord, statuses []nodeStatus, errs []error) []sharding.TypeName {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, host := range hosts {
		for _, t := range host.Hosts {
			if errs[i] == nil {
				delete(m.known, t)
			}
		}
	}
	for _, s := range statuses {
		for t := range s {
			m.known[t] = true
		}
	}
	return slices.Sorted(maps.Keys(m.known))
}

// Differences returns the latest differences of a type's shadow on the hosts that reply.
func (m *Manager) Differences(ctx context.Context, t sharding.TypeName) (spec.ServiceDifferencesView, error) {
	hosts := m.hostsOf(t)
	statuses, _ := m.statuses(ctx, hosts, statusRequest{Type: t, Differences: true})
	all := []spec.ServiceDifferenceView{}
	for i, s := range statuses {
		for _, d := range slices.Backward(s[t].Differences) {
			d.Node = hosts[i].Member.Node
			all = append(all, d)
		}
	}
	slices.SortStableFunc(all, func(a, b spec.ServiceDifferenceView) int { return cmp.Compare(b.Time, a.Time) })
	return spec.ServiceDifferencesView{Differences: all[:min(len(all), maxDifferences)]}, nil
}

// serviceView combines a record with the replies of members, of which those that do not host the type are ignored.
func serviceView(
	t sharding.TypeName, reply readReply, members []protocol.MemberRecord, statuses []nodeStatus, errs []error,
) spec.ServiceView {
	r := reply.Record
	v := spec.ServiceView{
		Type: t, Revision: r.Seq, Cause: string(r.Cause), Failure: r.Failure, Probation: reply.Probation,
		RollbackError: reply.RollbackError, Nodes: []spec.ServiceNodeView{},
	}
	fromFile := locationOf(r.Active) == location{}
	if fromFile {
		v.Cause = string(protocol.CauseFile)
	}
	if r.Changed != 0 {
		v.Changed = new(time.UnixMilli(r.Changed).UTC().Format(time.RFC3339))
	}
	if r.Previous != nil {
		v.Previous = new(codeView(*r.Previous))
	}
	if r.Shadow != nil {
		v.Shadow = &spec.ServiceShadowView{ServiceCodeView: codeView(*r.Shadow), Commands: []spec.ServiceCommandView{}}
	}
	var current []prepared
	var stats hostStats
	for i, member := range members {
		if !slices.Contains(member.Hosts, t) {
			continue
		}
		s, isService := statuses[i][t]
		node := spec.ServiceNodeView{Node: member.Member.Node, Error: s.Error}
		switch {
		case errs[i] != nil:
			node.Error = "no reply: " + clip(detailOf(errs[i]))
		case !isService:
			node.Error = "the type is not a service on this node"
		case s.Seq < r.Seq:
			node.Error = cmp.Or(s.Error, "it has not applied the latest change yet")
		case s.Running != nil:
			current = append(current, prepared{Running: *s.Running})
		}
		if s.Running != nil {
			node.Running = new(codeView(*s.Running))
		}
		v.Unreadable = max(v.Unreadable, s.Unreadable)
		if v.Warnings == nil {
			v.Warnings = s.Warnings
		}
		if s.Stats == nil {
			v.Unmeasured = append(v.Unmeasured, node.Node)
		} else {
			node.Recent = statsView(s.Stats.Recent)
			stats.add(*s.Stats)
		}
		if isService && !fromFile && locationOf(s.File) != locationOf(r.Active) {
			node.Drift = new(codeView(s.File))
		}
		if v.Shadow != nil && s.Seq == r.Seq {
			mergeCounts(v.Shadow, s.Shadow)
		}
		if s.Seq == r.Seq {
			v.RollbackError = cmp.Or(v.RollbackError, s.RollbackError)
			if v.PreviousError == "" && s.PreviousError != "" {
				v.PreviousError = "node " + string(node.Node) + ": " + s.PreviousError
			}
		}
		v.Nodes = append(v.Nodes, node)
	}
	slices.SortFunc(v.Nodes, func(a, b spec.ServiceNodeView) int { return cmp.Compare(a.Node, b.Node) })
	if slices.Sort(v.Unmeasured); len(v.Unmeasured) < len(v.Nodes) {
		v.Recent, v.Total = statsView(stats.Recent), statsView(stats.Total)
	}
	if v.Active = codeView(r.Active); len(current) > 0 {
		v.Active = codeView(running(r.Active, current))
	}
	return v
}

func mergeCounts(v *spec.ServiceShadowView, other spec.ServiceShadowView) {
	v.Skipped += other.Skipped
	v.NewerState += other.NewerState
	v.Errors += other.Errors
	v.LastError = cmp.Or(v.LastError, other.LastError)
	for _, c := range other.Commands {
		addCounts(v, c)
	}
}
