package entitydata

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/sharding"
)

const (
	attemptTimeout = 10 * time.Second
	// stallTimeout is how long a bulk operation retries without any progress. It outlasts a failover.
	stallTimeout = time.Minute
	maxBackoff   = 2 * time.Second
	// window is the most requests of a bulk operation that are in flight. Callers' writes queue behind them.
	window = 256

	repeatHint = "see drover cluster members and drover service list, then repeat the request, which is safe"
)

// task is a request to one entity.
type task struct {
	id      string
	payload []byte
	reply   keeper.DataReply
	done    bool
	stalled bool  // askAll has retried it for stallTimeout
	err     error // of the latest attempt

	from    string // the cursor of an upgrade's next step; "": the first
	changed bool   // an earlier step has changed the entity
}

func bulkTask(id string, r keeper.DataRequest) *task {
	return &task{id: id, payload: keeper.EncodeData(keeper.FormatBulk, r)}
}

// askOne sends an operator's request ahead of other work. It does not retry.
func (s Service) askOne(ctx context.Context, t sharding.TypeName, id string, r keeper.DataRequest) (
	keeper.DataReply, error,
) {
	if err := sharding.CheckEntityID(id); err != nil {
		return keeper.DataReply{}, err
	}
	if err := s.Cluster.CheckData(t); err != nil {
		return keeper.DataReply{}, err
	}
	one := &task{id: id, payload: keeper.EncodeData(keeper.FormatData, r)}
	if err := s.attempt(ctx, t, []*task{one}); err != nil || one.done {
		return one.reply, err
	}
	return one.reply, explain(t, one)
}

// askAll sends requests as background work, in order, and repeats those that fail during overload, a move or a
// failover. After an error, some of them may be done.
func (s Service) askAll(ctx context.Context, t sharding.TypeName, tasks []*task) error {
	progressed, pause := time.Now(), time.Duration(0)
	for len(tasks) > 0 {
		n := min(len(tasks), window)
		if err := s.attempt(ctx, t, tasks[:n]); err != nil {
			return err
		}
		var again []*task
		for _, k := range tasks[:n] {
			if k.done {
				progressed = time.Now()
			} else if again = append(again, k); !isTransient(k.err) {
				return explain(t, k)
			}
		}
		if tasks = append(again, tasks[n:]...); len(again) == 0 {
			pause = 0
			continue
		}
		if time.Since(progressed) > stallTimeout {
			for _, k := range again {
				k.stalled = true
			}
			return explain(t, again[0])
		}
		pause = min(max(2*pause, 20*time.Millisecond), maxBackoff)
		select {
		case <-ctx.Done():
			return explain(t, again[0])
		case <-time.After(pause):
		}
	}
	return nil
}

// attempt sends each request once, and sets its reply or its error.
func (s Service) attempt(ctx context.Context, t sharding.TypeName, tasks []*task) error {
	type result struct {
		index   int
		payload []byte
		failure func() error
	}
	requests, results := make([]dataplane.Request, len(tasks)), make(chan result, len(tasks))
	for i, k := range tasks {
		requests[i], k.err = dataplane.Request{Entity: k.id, Payload: k.payload}, context.DeadlineExceeded
	}
	abandon, err := s.Cluster.AskBatch(t, requests, attemptTimeout, func(i int, payload []byte, failure func() error) {
		results <- result{i, payload, failure}
	})
	if err != nil {
		return err
	}
	defer abandon()
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	for range tasks {
		select {
		case <-ctx.Done():
			return nil
		case r := <-results:
			if k := tasks[r.index]; r.failure != nil {
				k.err = r.failure()
			} else if k.reply, err = keeper.DecodeData[keeper.DataReply](r.payload); err != nil {
				k.err = sharding.ErrBadMessage // a kind with a codec of its own took the request for a message
			} else {
				k.done, k.err, k.reply.Reason = true, nil, reason.OfOperation(k.reply.Reason, k.reply.Detail)
			}
		}
	}
	return nil
}

func isTransient(err error) bool {
	return errors.Is(err, sharding.ErrUnavailable) && reason.Of(err) != reason.DiskFull ||
		errors.Is(err, sharding.ErrGone) || errors.Is(err, context.DeadlineExceeded)
}

// explain returns the error of a task, with the entity and the next step.
func explain(t sharding.TypeName, k *task) error {
	p := &problem.Error{
		Kind:   problem.Unavailable,
		Detail: fmt.Sprintf("%s %s: %v", t, spec.NameOf(t, k.id).Shown(), k.err),
		Hint:   repeatHint,
	}
	switch {
	case errors.Is(k.err, sharding.ErrBadMessage):
		return &problem.Error{
			Kind: problem.NotDurable, Detail: fmt.Sprintf("the entities of type %q are not durable", t),
		}
	case errors.Is(k.err, sharding.ErrNoType):
		return k.err
	case reason.Of(k.err) == reason.DiskFull:
		p.Hint = "free disk space on the node that drover cluster members warns of, then repeat the request"
	case errors.Is(k.err, context.DeadlineExceeded):
		p.Kind = problem.UnknownOutcome
		p.Detail = fmt.Sprintf("%s %s did not reply within %s: a handler hangs or its node is down", t,
			spec.NameOf(t, k.id).Shown(), attemptTimeout)
	case errors.Is(k.err, sharding.ErrGone), errors.Is(k.err, context.Canceled):
		p.Kind = problem.UnknownOutcome
	case !errors.Is(k.err, sharding.ErrUnavailable):
		p.Kind, p.Hint = problem.EntityError, "see drover entity inspect, and docs/operations/recovery.md"
	}
	return p
}
