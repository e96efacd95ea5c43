package control

import (
	"context"
	"sync"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
)

// Request submits a request to the local coordinator and waits for its reply. If ctx ends first, the request may be in
// the log, so the error says that the outcome is unknown.
func (s *Server) Request(ctx context.Context, req coordinator.Request) (coordinator.Answer, error) {
	id, ch := s.requests.add()
	defer s.requests.remove(id)
	s.Post(coordinator.Requested{ID: id, Request: req})
	select {
	case a := <-ch:
		return a, nil
	case <-ctx.Done():
		return coordinator.Answer{}, rpc.UnknownOutcome(ctx.Err())
	}
}

// Commit is Request for callers that only need to know whether the request was committed.
func (s *Server) Commit(ctx context.Context, req coordinator.Request) error {
	a, err := s.Request(ctx, req)
	if err != nil {
		return err
	}
	return ErrorOf(a)
}

// CommitAll is Commit for several requests, if check accepts the state. They are queued while the coordinator is
// stopped, so all are in the log before it reacts to the first. After an error, some may have been committed.
func (s *Server) CommitAll(
	ctx context.Context, reqs []coordinator.Request, check func(*metadata.State) error,
) error {
	ids, replies := make([]uint64, len(reqs)), make([]<-chan coordinator.Answer, len(reqs))
	for i := range reqs {
		ids[i], replies[i] = s.requests.add()
		defer s.requests.remove(ids[i])
	}
	err := rpc.ErrNotLeader // if the Plane has closed
	s.ViewState(func(state *metadata.State) {
		err = check(state)
		for i := 0; err == nil && i < len(reqs); i++ {
			s.Post(coordinator.Requested{ID: ids[i], Request: reqs[i]})
		}
	})
	for i := 0; err == nil && i < len(reqs); i++ {
		select {
		case a := <-replies[i]:
			err = ErrorOf(a)
		case <-ctx.Done():
			err = rpc.UnknownOutcome(ctx.Err())
		}
	}
	return err
}

// ErrorOf converts the coordinator's rejection into the error for a client. It returns nil for success.
func ErrorOf(a coordinator.Answer) error {
	if a.Err == "" {
		return nil
	}
	kind := problem.Conflict
	switch a.Code {
	case coordinator.CodeNotLeader, coordinator.CodeStaleTerm, coordinator.CodeUnavailable:
		return rpc.ErrNotLeader // or about not to be: the next one may do it
	case coordinator.CodeUnknownNode:
		kind = problem.UnknownNode
	case coordinator.CodeUnknownType:
		kind = problem.UnknownType
	case coordinator.CodeUnknownShard:
		kind = problem.UnknownShard
	case coordinator.CodeNoCluster:
		kind = problem.Unavailable
	case coordinator.CodeUnknownOutcome:
		kind = problem.UnknownOutcome
	}
	return &problem.Error{Kind: kind, Detail: a.Err}
}

// requests tracks the requests that wait for a reply from the coordinator.
type requests[A any] struct {
	mu      sync.Mutex
	last    uint64
	waiting map[uint64]chan A
}

func (r *requests[A]) add() (id uint64, answer <-chan A) {
	ch := make(chan A, 1)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.waiting == nil {
		r.waiting = map[uint64]chan A{}
	}
	r.last++
	r.waiting[r.last] = ch
	return r.last, ch
}

func (r *requests[A]) remove(id uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.waiting, id)
}

// reply delivers a reply, unless its caller has stopped waiting.
func (r *requests[A]) reply(id uint64, a A) {
	r.mu.Lock()
	ch := r.waiting[id]
	delete(r.waiting, id)
	r.mu.Unlock()
	if ch != nil {
		ch <- a
	}
}
