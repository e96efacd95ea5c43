// Package entityadmin carries out an operator's requests on durable entities: it inspects, retries, skips and deletes
// one entity's work, and lists the stuck work of the whole cluster. It reaches the cluster only through Cluster, and
// does not import the transport. It uses httpapi to register its operations.
package entityadmin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// Cluster is what an Admin needs from a node. Its methods are called concurrently, and return when their context ends.
type Cluster interface {
	// Ask sends a payload to an entity and returns the reply.
	Ask(ctx context.Context, to Key, payload []byte) ([]byte, error)
	// Joined reports whether the node has a shard map that lists it.
	Joined() bool
	// Hosts returns the members that host a type. It also counts the type's shards that no member serves, by the node
	// that they wait for.
	Hosts(t sharding.TypeName) (hosts []sharding.Member, waiting map[sharding.NodeID]int)
	// Summary has a member run Summarize.
	Summary(ctx context.Context, of sharding.Member, q Query) (Summary, error)
	// Mailbox asks the owner of an entity about its mailbox.
	Mailbox(ctx context.Context, k Key) (Mailbox, error)
}

// Admin runs the requests. It has no state of its own.
type Admin struct {
	Cluster Cluster
	Lists   httpapi.EntityLister
}

// Key names an entity. The id may have any bytes.
type Key struct {
	Type sharding.TypeName
	ID   string
}

const (
	requestTimeout = 10 * time.Second // of a request for one entity
	skipWait       = 3 * time.Second  // for the receiver of a skipped Send
)

// Retry ends the backoff of the work with a number, or of all work if that is 0. It does not wait for the attempt.
func (a Admin) Retry(ctx context.Context, k Key, work uint64) (keeper.Report, error) {
	return a.request(ctx, k, keeper.Request{Op: keeper.Retry, Work: work}, requestTimeout)
}

// Delete removes an entity's state, collections, log, events and alarms, even if they cannot be read.
func (a Admin) Delete(ctx context.Context, k Key) (keeper.Report, error) {
	return a.request(ctx, k, keeper.Request{Op: keeper.Delete}, requestTimeout)
}

// Skip gives up one piece of work. The skip of a Send needs its receiver, so Skip waits briefly. If done is false, the
// skip is committed and the entity keeps sending it.
func (a Admin) Skip(ctx context.Context, k Key, skip keeper.Request) (r keeper.Report, done bool, err error) {
	skip.Op = keeper.Skip
	r, err = a.request(ctx, k, skip, requestTimeout)
	if err != nil || skip.Force {
		return r, err == nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, skipWait)
	defer cancel()
	for pause := 20 * time.Millisecond; !a.skipped(ctx, k, skip.Work, r); pause = min(2*pause, skipWait/6) {
		select {
		case <-ctx.Done():
			return r, false, nil
		case <-time.After(pause):
		}
		if latest, err := a.Inspect(ctx, k); err == nil { // an error does not undo the skip
			r = latest
		}
	}
	return r, true, nil
}

// skipped reports whether a skip is complete. The number may live on as the answer that carries the refusal.
func (a Admin) skipped(ctx context.Context, k Key, work uint64, r keeper.Report) bool {
	if i := slices.IndexFunc(r.Work, func(w keeper.Work) bool { return w.Number == work }); i >= 0 {
		return r.Work[i].Status != "skipping"
	}
	if len(r.Work) == r.Open {
		return true
	}
	// The report is truncated. Retry is the only other request that looks up a number.
	_, err := a.Retry(ctx, k, work)
	p, ok := errors.AsType[*problem.Error](err)
	return ok && p.Kind == problem.UnknownWork
}

func (a Admin) request(ctx context.Context, k Key, r keeper.Request, timeout time.Duration) (keeper.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var report keeper.Report
	reply, err := a.Cluster.Ask(ctx, k, r.Payload())
	refusal, refused := errors.AsType[*sharding.EntityError](err)
	switch {
	case errors.Is(err, sharding.ErrBadMessage):
		return report, notDurable(k.Type)
	case refused && refusal.Code == keeper.CodeNoWork:
		return report, &problem.Error{Kind: problem.UnknownWork, Detail: refusal.Text}
	case errors.Is(err, context.DeadlineExceeded):
		return report, &problem.Error{
			Kind:   problem.UnknownOutcome,
			Detail: fmt.Sprintf("the entity did not reply within %s: a handler hangs or its node is down", timeout),
			Hint:   "the request may still take effect: check drover cluster members, then inspect the entity",
		}
	case err != nil:
		return report, err
	}
	// A kind with a codec of its own may have taken the request for a message.
	if len(reply) == 0 || sharding.Format(reply[0]) != sharding.FormatJSON ||
		json.Unmarshal(reply[1:], &report) != nil || report.Work == nil {
		return keeper.Report{}, notDurable(k.Type)
	}
	return report, nil
}

// notDurable explains a request that was not understood.
func notDurable(t sharding.TypeName) error {
	return &problem.Error{Kind: problem.NotDurable, Detail: fmt.Sprintf("the entities of type %q are not durable", t)}
}
