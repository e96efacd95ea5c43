package proxy

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	startPoll     = 100 * time.Millisecond // until the node knows its peers
	peersInterval = time.Second
	peersAsked    = 8 // at a time
)

// Answers reports whether the server has passed a check, and does not fail now.
func (p *Proxy) Answers() bool {
	answered, err := p.Health()
	return !answered.IsZero() && err == nil
}

// Unready says why the node is not ready, or is empty: its server has never answered, although that of a peer does.
// That stops a rollout at its first node. A later outage, or one of all servers, leaves the node ready.
func (p *Proxy) Unready() string {
	if answered, _ := p.Health(); !p.cfg.Hosts || !answered.IsZero() {
		return ""
	}
	why := fmt.Sprintf("the server of type %s has not answered since this node started", p.name)
	switch peer := p.workingPeer.Load(); {
	case peer == nil:
		return why
	case *peer != "":
		return fmt.Sprintf("%s, but it answers on node %s", why, *peer)
	}
	return ""
}

// watchStart keeps workingPeer up to date until the server has answered.
func (p *Proxy) watchStart(ctx context.Context) {
	for interval := startPoll; wait.For(ctx, interval) == nil; {
		if answered, _ := p.Health(); !answered.IsZero() {
			return
		}
		members := p.cluster.Members()
		self := slices.IndexFunc(members, func(m protocol.MemberRecord) bool { return m.Member == p.cfg.Self })
		if self < 0 {
			continue
		}
		interval = peersInterval
		if slices.Contains(members[self].Forbidden, p.name) { // it gets no keys
			p.workingPeer.Store(new(sharding.NodeID))
		} else if peer, err := p.findWorkingPeer(ctx, members); peer != "" || err == nil {
			p.workingPeer.Store(&peer)
		}
	}
}

// findWorkingPeer asks some hosts whether their servers answer. It returns an error if one did not reply.
func (p *Proxy) findWorkingPeer(ctx context.Context, members []protocol.MemberRecord) (sharding.NodeID, error) {
	hosts := slices.DeleteFunc(slices.Clone(members), func(m protocol.MemberRecord) bool {
		failing := func(c protocol.Condition) bool { return c.Fault == protocol.FaultService && c.Type == p.name }
		return m.Member.Node == p.cfg.Self.Node || !slices.Contains(m.Hosts, p.name) ||
			slices.Contains(m.Forbidden, p.name) || slices.ContainsFunc(m.Conditions, failing)
	})
	rand.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
	hosts = hosts[:min(len(hosts), peersAsked)]
	answers, errs := make([]bool, len(hosts)), make([]error, len(hosts))
	var calls sync.WaitGroup
	for i, m := range hosts {
		calls.Go(func() { answers[i], errs[i] = p.cluster.ServerAnswers(ctx, m.Member, p.name) })
	}
	calls.Wait()
	if i := slices.Index(answers, true); i >= 0 {
		return hosts[i].Member.Node, nil
	}
	return "", errors.Join(errs...)
}
