package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/transport"
)

// A request to the leader was done, was certainly not done, or has an unknown outcome: the leader may fail while the
// entry is being replicated, and the next leader commits it or drops it. Clients retry what was certainly not done
// (503) and check first if the outcome is unknown (504). A request that was once in doubt therefore stays in doubt
// until a leader replies to it.

const (
	defaultLeaderTimeout = 10 * time.Second
	leaderRetryInterval  = 100 * time.Millisecond
)

// Policy tells CallLeader how to treat a request whose outcome is unknown.
type Policy struct {
	ReadOnly   bool   // the request changes nothing
	Idempotent bool   // the request may be retried even if it was done
	Check      string // the command that shows an operator whether it was done
	// Slow exempts the call itself from the leader timeout, which then only bounds the search for a leader.
	Slow bool
}

// Read is the Policy of a request that changes nothing.
var Read = Policy{ReadOnly: true, Idempotent: true}

// CallLeader calls the current leader and waits out an election. It retries a call that was certainly not done. It
// retries one with an unknown outcome only if the policy says that it is idempotent.
func (c *Client) CallLeader(ctx context.Context, method string, body []byte, policy Policy) ([]byte, error) {
	search, cancel := context.WithTimeout(ctx, cmp.Or(c.LeaderTimeout, defaultLeaderTimeout))
	defer cancel()
	if !policy.Slow {
		ctx = search
	}
	var inDoubt *problem.Error // it may have been done by an earlier try
	for {
		leader, _ := c.Leader()
		err := ErrNotLeader
		if !leader.IsZero() {
			var out []byte
			if out, err = c.Call(ctx, leader, method, body); err == nil {
				return out, nil
			}
		}
		retry, doubt := classify(err)
		switch {
		case doubt != nil:
			if !policy.ReadOnly {
				inDoubt = withHint(doubt, policy)
			}
			if !policy.Idempotent {
				return nil, inDoubt
			}
		case !retry && inDoubt != nil && HasKind(err, problem.Unavailable): // its raft takes nothing just now
		case !retry && inDoubt != nil && HasKind(err, problem.UnknownNode): // it may be forgotten by now
			return nil, &problem.Error{Kind: inDoubt.Kind, Hint: inDoubt.Hint,
				Detail: fmt.Sprintf("%s; on retry, the leader replied: %s", inDoubt.Detail, problem.Detail(err))}
		case !retry:
			return nil, err
		}
		select {
		case <-search.Done():
			if inDoubt != nil {
				return nil, inDoubt
			}
			return nil, &problem.Error{Kind: problem.Unavailable, Detail: "no coordinator can be reached",
				Hint: "an election takes a second or two; if it lasts, see whether a majority of the voters is up: " +
					"drover cluster members"}
		case <-time.After(leaderRetryInterval):
		}
	}
}

// classify interprets the error of a call. retry means that the request was certainly not done, and another leader may
// do it. doubt is set if the outcome is unknown. Otherwise the error is the leader's reply.
func classify(err error) (retry bool, doubt *problem.Error) {
	if _, ok := errors.AsType[*transport.UnavailableError](err); ok ||
		errors.Is(err, ErrNotLeader) || errors.Is(err, transport.ErrUnknownPeer) {
		return true, nil
	}
	if p, ok := errors.AsType[*problem.Error](err); ok {
		if p.Kind == problem.UnknownOutcome {
			return false, p
		}
		return false, nil
	}
	if _, ok := errors.AsType[*transport.RemoteError](err); ok ||
		errors.Is(err, transport.ErrTooLarge) || errors.Is(err, transport.ErrClosed) {
		return false, nil
	}
	return false, UnknownOutcome(err)
}

// withHint adds the command that shows whether the request was done.
func withHint(p *problem.Error, policy Policy) *problem.Error {
	out := *p
	if out.Hint == "" {
		out.Hint = "check whether it took effect before you retry: " + policy.Check
		if policy.Idempotent {
			out.Hint = "check whether it took effect: " + policy.Check + "; it is safe to retry"
		}
	}
	return &out
}
