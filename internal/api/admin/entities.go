package admin

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/entityadmin"
	"github.com/droverhq/drover/internal/api/entitydata"
	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	callStuck   = "stuck/1"   // entityadmin.Query → entityadmin.Summary
	callMailbox = "mailbox/1" // entityadmin.Key → entityadmin.Mailbox; to the owner
)

// entityAPI sends HTTP clients' messages to entities.
type entityAPI struct {
	cfg      *config.Config
	entities Entities
	shardMap ShardMap
	cluster  *entityCluster
	data     entitydata.Service
	durable  map[sharding.TypeName]*bool // for the types whose kind this node knows
	readable map[sharding.TypeName]bool  // see readableTypes
}

func newEntityAPI(c Config) *entityAPI {
	cluster := &entityCluster{
		self: c.Self, entities: c.Entities, shardMap: c.ShardMap, session: c.Session, peers: c.Peers, calls: c.Calls,
	}
	c.Mux.Handle(callStuck, rpc.Decoded(cluster.serveStuck))
	c.Mux.Handle(callMailbox, rpc.Decoded(cluster.serveMailbox))
	readable := readableTypes(c)
	c.Mux.Handle(callReads, rpc.Decoded(func(_ context.Context, _ transport.Peer, t sharding.TypeName) ([]byte, error) {
		return cbor.Marshal(readable[t])
	}))
	return &entityAPI{
		cfg: c.File, entities: c.Entities, shardMap: c.ShardMap, cluster: cluster, durable: durableTypes(c),
		data: newDataService(c, cluster), readable: readable,
	}
}

func (a *entityAPI) register(s *httpapi.Server) {
	httpapi.Handle(s, spec.DeadLetters, httpapi.Local(a.DeadLetters))
	entityadmin.Admin{Cluster: a.cluster, Lists: a.data.Lists}.Register(s)
	a.data.Register(s)
}

// Ask implements httpapi.Entities.
func (a *entityAPI) Ask(ctx context.Context, m httpapi.Message) ([]byte, error) {
	reply, err := a.entities.Ask(ctx, m.Type, m.Entity, m.Payload, m.Command)
	return reply, a.withHint(m, err)
}

// Shed implements httpapi.Entities.
func (a *entityAPI) Shed(t sharding.TypeName, id string, timeout time.Duration) error {
	return a.entities.Shed(t, id, timeout)
}

// CountRefusal implements httpapi.Entities.
func (a *entityAPI) CountRefusal(t sharding.TypeName) { a.entities.CountHTTPRefusal(t) }

// Tell implements httpapi.Entities.
func (a *entityAPI) Tell(m httpapi.Message) error {
	return a.entities.TellTraced(m.Type, m.Entity, m.Payload, m.Command, m.Trace)
}

// withHint adds a hint to an error if there is a more specific one than that of its kind.
func (a *entityAPI) withHint(m httpapi.Message, err error) error {
	switch {
	case errors.Is(err, sharding.ErrBadMessage):
		// This is the only documentation of a counter's messages that a new user sees.
		if t, ok := a.cfg.Type(string(m.Type)); ok && t.Entity == builtin.Counter {
			return &problem.Error{
				Kind:   problem.BadMessage,
				Detail: err.Error(),
				Hint:   `a counter takes {"add":n} and {"get":true}`,
			}
		}
	case errors.Is(err, sharding.ErrUnavailable) && reason.Of(err) == reason.DiskFull:
		return &problem.Error{Kind: problem.Unavailable, Detail: err.Error(), Hint: a.diskFullHint(m.Type, m.Entity)}
	case errors.Is(err, sharding.ErrUnavailable) && reason.Of(err) == reason.Restoring:
		return &problem.Error{
			Kind:   problem.Unavailable,
			Detail: err.Error(),
			Hint: "it was not executed: send it again after the restore; if that was interrupted, run drover cluster " +
				"restore again with the backup that drover cluster members names",
		}
	}
	return err
}

// diskFullHint names the node whose disk is full.
func (a *entityAPI) diskFullHint(t sharding.TypeName, id string) string {
	where := "its node"
	if shard, err := a.shardMap.ShardOf(t, id); err == nil {
		if owner := a.shardMap.Record(t, shard).Owner; !owner.IsZero() {
			where = "node " + string(owner.Node)
		}
	}
	return "it was not executed: free disk space on " + where + ", then send it again"
}

// DeadLetters lists this node's dead letters, newest first.
func (a *entityAPI) DeadLetters() spec.DeadLettersView {
	list, total := a.entities.DeadLetters().List()
	view := spec.DeadLettersView{Total: total, Letters: make([]spec.DeadLetterView, 0, len(list))}
	for _, l := range slices.Backward(list) {
		view.Letters = append(view.Letters, letterView(l))
	}
	return view
}

// entityCluster implements entityadmin.Cluster.
type entityCluster struct {
	self     sharding.Member
	entities Entities
	shardMap ShardMap
	session  Session
	peers    *peers.Peers
	calls    *rpc.Client
}

func (a *entityCluster) Ask(ctx context.Context, to entityadmin.Key, payload []byte) ([]byte, error) {
	return a.entities.Ask(ctx, to.Type, to.ID, payload, protocol.Command{})
}

func (a *entityCluster) Joined() bool {
	isSelf := func(m protocol.MemberRecord) bool { return m.Member == a.self }
	return slices.ContainsFunc(a.peers.Registered(), isSelf)
}

func (a *entityCluster) Hosts(t sharding.TypeName) (hosts []sharding.Member, waiting map[sharding.NodeID]int) {
	for _, m := range a.peers.Registered() {
		if slices.Contains(m.Hosts, t) {
			hosts = append(hosts, m.Member)
		}
	}
	waiting = map[sharding.NodeID]int{}
	shards, _ := a.shardMap.Records(t)
	for s := range session.Allocated(shards) {
		if s.State == protocol.Waiting {
			waiting[session.NodeOf(*s)]++
		}
	}
	return hosts, waiting
}

func (a *entityCluster) Summary(ctx context.Context, of sharding.Member, q entityadmin.Query) (
	s entityadmin.Summary, err error,
) {
	err = a.calls.Query(ctx, of, callStuck, q, &s)
	return s, err
}

func (a *entityCluster) serveStuck(_ context.Context, _ transport.Peer, q entityadmin.Query) ([]byte, error) {
	return cbor.Marshal(entityadmin.Summarize(a.entities, q))
}

func (a *entityCluster) Mailbox(ctx context.Context, k entityadmin.Key) (m entityadmin.Mailbox, err error) {
	owner := a.entities.Owner(k.Type, k.ID)
	if owner.IsZero() {
		return m, nil
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	err = a.calls.Query(ctx, owner, callMailbox, k, &m)
	return m, err
}

func (a *entityCluster) serveMailbox(_ context.Context, _ transport.Peer, k entityadmin.Key) ([]byte, error) {
	return cbor.Marshal(entityadmin.Mailbox(a.entities.Mailbox(k.Type, k.ID)))
}
