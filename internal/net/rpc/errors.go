package rpc

import (
	"context"
	"errors"

	"github.com/droverhq/drover/internal/base/problem"
)

// ErrNotLeader tells the caller that nothing was done and that it should retry on the leader.
var ErrNotLeader = errors.New("this node does not lead")

// UnknownOutcome returns the error for a request that was in flight when err ended the wait for its reply.
func UnknownOutcome(err error) *problem.Error {
	detail := "the leader became unreachable before it replied: the request may have been executed"
	if errors.Is(err, context.DeadlineExceeded) {
		detail = "the leader did not reply in time: the request may have been executed"
	}
	return &problem.Error{Kind: problem.UnknownOutcome, Detail: detail}
}

// Partial converts the error of a later step in a request with several steps. That step was not done, but earlier ones
// were, so the outcome of the request is unknown.
func Partial(err error) error {
	if errors.Is(err, ErrNotLeader) || HasKind(err, problem.Unavailable) {
		return &problem.Error{Kind: problem.UnknownOutcome,
			Detail: "leadership was lost during the request: it was partly or fully executed: " + problem.Detail(err)}
	}
	return err
}

// HasKind reports whether err is a *problem.Error of kind k.
func HasKind(err error, k problem.Kind) bool {
	p, ok := errors.AsType[*problem.Error](err)
	return ok && p.Kind == k
}
