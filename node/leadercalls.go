package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/problem"
	"github.com/droverhq/drover/internal/swap"
	"github.com/droverhq/drover/internal/transport"
)

// A request to the leader was done, or surely was not, or has an unknown outcome: the leader may go away while the
// entry is on its way through raft's log, and the next one commits it or drops it. Clients send again what surely was
// not done (503), and look first where the outcome is unknown (504). So a request that was in doubt once stays in
// doubt until a leader answers it.

const (
	leaderPatience = 10 * time.Second
	leaderRetry    = 100 * time.Millisecond
)

// nature is what has to be known of a request to tell its outcome.
type nature struct {
	reads bool   // it changes nothing
	again bool   // twice is as good as once, also where the first time was done
	look  string // the command that shows whether it was done
}

// natureOf tells a request's nature. What replaces a strategy names the one that it replaces: sent again it would be
// refused if it was done, and so the node leaves that to whoever asked. Likewise a move, and a version's activation.
func natureOf(method string, body []byte) nature {
	switch method {
	case swap.CallStatus, callExplain, callUpgrade, callSurvey:
		return nature{reads: true, again: true}
	case callRestore:
		return nature{again: true, look: "drover cluster restore"}
	case callActivate:
		return nature{look: "drover cluster upgrade"}
	case swap.CallPropose:
		var p swap.Proposal
		if err := callDecoding.Unmarshal(body, &p); err == nil && p.ShadowExpect != nil {
			return nature{look: fmt.Sprintf("drover strategy shadow %s", p.Type)}
		}
	case callOperate:
		var op operation
		if err := callDecoding.Unmarshal(body, &op); err == nil {
			return natureOfOperation(op)
		}
	}
	return nature{look: "drover strategy list"}
}

// unknownOutcome is the problem of a request that was on its way when err ended the wait for its answer.
func unknownOutcome(err error) *problem.Error {
	detail := "the coordinator went away before it answered: it may have been done"
	if errors.Is(err, context.DeadlineExceeded) {
		detail = "the coordinator has not answered in time: it may have been done"
	}
	return &problem.Error{Kind: problem.UnknownOutcome, Detail: detail}
}

// judge says what an error means for a request. again: it surely was not done, and another leader may do it. doubt is
// set where nobody knows. Else the error is the leader's answer.
func judge(err error) (again bool, doubt *problem.Error) {
	if _, ok := errors.AsType[*transport.UnavailableError](err); ok ||
		errors.Is(err, errNotLeader) || errors.Is(err, transport.ErrUnknownPeer) {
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
	return false, unknownOutcome(err)
}

// callLeader makes a call to whoever leads, waiting out an election. It repeats a call that surely was not carried
// out, and one in doubt only where twice is as good as once. A change of strategy takes as long as ctx lets it: the
// leader compiles the module first, and one after another.
func (n *Node) callLeader(ctx context.Context, method string, body []byte) ([]byte, error) {
	search, cancel := context.WithTimeout(ctx, cmp.Or(n.opts.leaderPatience, leaderPatience))
	defer cancel()
	if method != swap.CallPropose && method != swap.CallChoose {
		ctx = search
	}
	var inDoubt *problem.Error // it may have been done by an earlier try
	for {
		leader, _ := n.data.Leader()
		err := errNotLeader
		if !leader.IsZero() {
			var out []byte
			if out, err = n.callMember(ctx, leader, method, body); err == nil {
				return out, nil
			}
		}
		again, doubt := judge(err)
		switch {
		case doubt != nil:
			of := natureOf(method, body)
			if !of.reads {
				inDoubt = withHint(doubt, of)
			}
			if !of.again {
				return nil, inDoubt
			}
		case !again && inDoubt != nil && isKind(err, problem.Unavailable): // its raft takes nothing just now
		case !again && inDoubt != nil && isKind(err, problem.UnknownNode): // it may be forgotten by now
			return nil, &problem.Error{Kind: inDoubt.Kind, Hint: inDoubt.Hint,
				Detail: fmt.Sprintf("%s; asked again the coordinator said: %s", inDoubt.Detail, detailOf(err))}
		case !again:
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
		case <-time.After(leaderRetry):
		}
	}
}

// withHint names what shows the result of this very request.
func withHint(p *problem.Error, of nature) *problem.Error {
	out := *p
	if out.Hint == "" {
		out.Hint = "see whether it was done before you send it again: " + of.look
		if of.again {
			out.Hint = "see whether it was done: " + of.look + "; to send it again does no harm"
		}
	}
	return &out
}

func isKind(err error, k problem.Kind) bool {
	p, ok := errors.AsType[*problem.Error](err)
	return ok && p.Kind == k
}

func detailOf(err error) string {
	if p, ok := errors.AsType[*problem.Error](err); ok {
		return p.Detail
	}
	return err.Error()
}
