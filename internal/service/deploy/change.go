package deploy

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Upload is a module that comes with a change.
type Upload struct {
	Module     []byte
	Signatures []trust.Signature
}

type prepareRequest struct {
	Type sharding.TypeName    `cbor:"0,keyasint"`
	Code protocol.ServiceCode `cbor:"1,keyasint"`
	From sharding.Member      `cbor:"2,keyasint"` // has the module, if it was uploaded
	// OnlyEntries limits a check to the entries of collections.
	OnlyEntries bool `cbor:"3,keyasint,omitempty"`
}

// syncTimeout bounds the wait for hosts to apply a committed change. They have loaded its code already.
const syncTimeout = 10 * time.Second

// Change makes a change, and returns the type's status once the hosts that are up have applied it.
func (m *Manager) Change(ctx context.Context, c Change, upload Upload) (v spec.ServiceView, err error) {
	if len(upload.Module) > 0 {
		if c.Code.Module, err = m.Modules.KeepServiceModule(ctx, c.Type, upload.Module, upload.Signatures); err != nil {
			return v, err
		}
	}
	warnings, err := m.change(ctx, c)
	if err != nil {
		return v, err
	}
	hosts := m.hostsOf(c.Type)
	statuses, errs := m.statuses(ctx, hosts, statusRequest{Type: c.Type})
	r, err := m.read(ctx, readRequest{Type: c.Type})
	if err != nil {
		return v, &problem.Error{Kind: problem.UnknownOutcome, Hint: "see drover service list",
			Detail: "the change was committed, but its result cannot be read: " + detailOf(err)}
	}
	v = serviceView(c.Type, r, hosts, statuses, errs)
	v.Warnings = warnings
	return v, nil
}

// change returns what the stored states show to be wrong with the code.
func (m *Manager) change(ctx context.Context, c Change) (warnings []string, err error) {
	r, err := m.read(ctx, readRequest{Type: c.Type})
	if err != nil {
		return nil, err
	}
	target, err := c.target(r.Record)
	if err != nil {
		return nil, err
	}
	var replies []prepared
	if target != nil {
		if replies, err = m.prepareAll(ctx, c.Type, *target); err != nil {
			return nil, err
		}
	}
	entry, err := c.plan(r.Record, replies)
	if err != nil {
		return nil, err
	}
	if target != nil && c.needsCheck(replies[0].Target) {
		found := m.check(ctx, prepareRequest{c.Type, *target, m.Self, c.Op == Rollback})
		found = found.inDirection(c.Op == Rollback || isPrevious(r.Record, replies[0].Target))
		from := running(r.Record.Active, replies).Version
		if err := c.checkFindings(found, from != 0 && replies[0].Target.Version > from); err != nil {
			return nil, err
		}
		warnings = found.warnings(fieldList)
	}
	if entry != nil {
		if err := m.checkReadable(ctx, c, r.Record, replies); err != nil {
			return nil, err
		}
		if err := m.commit(ctx, entry); err != nil {
			return nil, err
		}
	}
	// A host that fails now tries again by itself, and its status says so.
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	askAll[struct{}](ctx, m.Cluster, m.hostsOf(c.Type), callSync, c.Type)
	return warnings, nil
}

const commitAttempts = 3

// commit has the leader commit an entry. If a change of leader leaves the outcome unknown, it looks at the record, and
// tries again: compare-and-set applies the entry at most once.
func (m *Manager) commit(ctx context.Context, entry *protocol.SetService) error {
	var unknown error
	for range commitAttempts {
		_, err := ask[struct{}](ctx, m.Cluster, sharding.Member{}, callCommit, entry)
		if p, ok := errors.AsType[*problem.Error](err); ok && p.Kind == problem.UnknownOutcome {
			unknown = err
		} else if err == nil || unknown == nil {
			return err
		}
		r, err := m.read(ctx, readRequest{Type: entry.Type})
		if err != nil {
			break
		}
		if r.Record.Changed = entry.Record.Changed; reflect.DeepEqual(r.Record, entry.Record) {
			return nil
		}
	}
	return unknown
}

// hostsOf lists the members that host a type and are up.
func (m *Manager) hostsOf(t sharding.TypeName) []protocol.MemberRecord {
	return slices.DeleteFunc(m.Cluster.Up(), func(r protocol.MemberRecord) bool { return !slices.Contains(r.Hosts, t) })
}

// prepareAll has every host that is up load the code.
func (m *Manager) prepareAll(ctx context.Context, t sharding.TypeName, code protocol.ServiceCode) ([]prepared, error) {
	hosts := m.hostsOf(t)
	if len(hosts) == 0 {
		return nil, &problem.Error{Kind: problem.Unavailable, Detail: fmt.Sprintf("no node that hosts %s is up", t),
			Hint: "start one; see drover cluster members"}
	}
	request := prepareRequest{Type: t, Code: code, From: m.Self}
	replies, errs := askAll[prepared](ctx, m.Cluster, hosts, callPrepare, request)
	for i, err := range errs {
		if err == nil {
			continue
		}
		refusal := problem.Error{Kind: problem.Unavailable, Hint: "nothing has changed; see drover cluster members"}
		if p, ok := errors.AsType[*problem.Error](err); ok {
			refusal = *p
		}
		refusal.Detail = fmt.Sprintf("node %s: %s", hosts[i].Member.Node, detailOf(err))
		return nil, &refusal
	}
	return replies, nil
}

func (m *Manager) servePrepare(ctx context.Context, q prepareRequest) (prepared, error) {
	h, err := m.host(q.Type)
	if err != nil {
		return prepared{}, err
	}
	return h.prepare(ctx, q.Code, q.From)
}

func (m *Manager) serveSync(ctx context.Context, t sharding.TypeName) (struct{}, error) {
	h, err := m.host(t)
	if err == nil {
		err = h.sync(ctx)
	}
	return struct{}{}, err
}

func (m *Manager) host(t sharding.TypeName) (*Host, error) {
	if h := m.hosts[t]; h != nil {
		return h, nil
	}
	return nil, conflict("drover service list shows the services",
		`%s is not a service: its entity is neither "http" nor "wasm"`, t)
}

func detailOf(err error) string {
	if p, ok := errors.AsType[*problem.Error](err); ok {
		return p.Detail
	}
	return err.Error()
}
