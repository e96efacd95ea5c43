package audit

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
)

const callPublish = "audit/1" // protocol.Audit → nothing; to the leader

const (
	publishEvery   = time.Second
	publishTimeout = 30 * time.Second
	maxQueued      = 1024
	// maxDeniedEvents, in a minute, keeps strangers from displacing the history of events.
	maxDeniedEvents = 10
)

// Raft is the replicated log. Commit is called only if Leads is true.
type Raft interface {
	Leads() bool
	Commit(context.Context, coordinator.Request) error
}

// Publisher turns records into events. It may lose some, as when there is no leader; the Log has them all.
type Publisher struct {
	calls  *rpc.Client
	queue  chan protocol.AuditedRequest
	denied quota
}

// NewPublisher registers the leader's handler.
func NewPublisher(raft Raft, calls *rpc.Client, mux *rpc.Mux) *Publisher {
	serve := func(ctx context.Context, from transport.Peer, a protocol.Audit) ([]byte, error) {
		if !raft.Leads() {
			return nil, rpc.ErrNotLeader
		}
		a.Node = from.Member.Node
		return nil, raft.Commit(ctx, coordinator.RecordAudit{Body: a})
	}
	mux.Handle(callPublish, rpc.Decoded(serve))
	return &Publisher{calls: calls, queue: make(chan protocol.AuditedRequest, maxQueued)}
}

// Publish queues the summary of a record. That omits the target, because the read token may not see entity IDs.
func (p *Publisher) Publish(r Record) {
	if r.Outcome == Started {
		return
	}
	if r.Outcome == Denied && !p.denied.take(maxDeniedEvents) {
		return
	}
	_, query, _ := strings.Cut(r.Target, "?")
	select {
	case p.queue <- protocol.AuditedRequest{
		Action: r.Action, Outcome: r.Outcome, Role: r.Role, Token: r.Token, From: r.From, Type: r.Type,
		DryRun: slices.Contains(strings.Split(query, "&"), "dry_run=1"),
	}:
	default:
	}
}

// Run sends the summaries to the leader until ctx ends.
func (p *Publisher) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case first := <-p.queue:
			body, _ := cbor.Marshal(protocol.Audit{Requests: p.batch(first)}) // text and numbers
			calling, cancel := context.WithTimeout(ctx, publishTimeout)
			_, _ = p.calls.CallLeader(calling, callPublish, body, rpc.Policy{}) // see Publisher
			cancel()
			_ = wait.For(ctx, publishEvery)
		}
	}
}

// batch takes queued summaries, and merges equal ones that follow each other, such as the pages of one command.
func (p *Publisher) batch(last protocol.AuditedRequest) []protocol.AuditedRequest {
	batch := []protocol.AuditedRequest{last}
	for n := len(p.queue); n > 0 && len(batch) < protocol.MaxAuditedRequests; n-- {
		next := <-p.queue
		if next == last {
			batch[len(batch)-1].Repeats++
		} else {
			batch, last = append(batch, next), next
		}
	}
	return batch
}
