package node

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/droverhq/drover/internal/builtin"
	"github.com/droverhq/drover/internal/httpapi"
	"github.com/droverhq/drover/internal/journal"
	"github.com/droverhq/drover/internal/problem"
	"github.com/droverhq/drover/sharding"
)

// api is what HTTP sees of the node. Each view stands in the file of its subject: members.go, shards.go, readyz.go,
// operations.go, strategyviews.go, routers.go, upgrade.go, settings.go and entityadmin.go.
type api struct{ n *Node }

var _ httpapi.Node = api{}

// Ask implements httpapi.Entities.
func (a api) Ask(ctx context.Context, m httpapi.Message) ([]byte, error) {
	reply, err := a.n.data.Ask(ctx, m.Type, m.Entity, m.Payload, m.Command)
	return reply, a.n.advise(m, err)
}

// advise adds the next step to an error where it is more than that of its kind.
func (n *Node) advise(m httpapi.Message, err error) error {
	switch {
	case errors.Is(err, sharding.ErrBadMessage):
		// Whoever tries Drover out has no documentation of a counter's messages but this.
		if t, ok := n.cfg.Type(string(m.Type)); ok && t.Entity == builtin.Counter {
			return &problem.Error{
				Kind:   problem.BadMessage,
				Detail: err.Error(),
				Hint:   `a counter takes {"add":n} and {"get":true}; another message needs another Idempotency-Key`,
			}
		}
	case errors.Is(err, sharding.ErrUnavailable) && strings.Contains(err.Error(), journal.DiskFull):
		return &problem.Error{Kind: problem.Unavailable, Detail: err.Error(), Hint: n.makeRoom(m.Type, m.Entity)}
	}
	return err
}

// makeRoom names the disk that is too full for an entity.
func (n *Node) makeRoom(t sharding.TypeName, id string) string {
	where := "its node"
	if num, err := n.data.NumShards(t); err == nil {
		if owner := n.data.Home(t, sharding.ShardOf(id, num)).Owner; !owner.IsZero() {
			where = "node " + string(owner.Node)
		}
	}
	return "it was surely not done: make room on the disk of " + where + ", then send it again"
}

// Tell implements httpapi.Entities.
func (a api) Tell(m httpapi.Message) error {
	return a.n.data.Tell(m.Type, m.Entity, m.Payload, m.Command)
}

// Types implements httpapi.Cluster.
func (a api) Types() []sharding.TypeName {
	types := a.n.data.Types()
	for _, t := range a.n.cfg.Types {
		types = append(types, sharding.TypeName(t.Name))
	}
	slices.Sort(types)
	return slices.Compact(types)
}

// DeadLetters implements httpapi.Observer.
func (a api) DeadLetters() httpapi.DeadLettersView {
	list, total := a.n.data.DeadLetters().List()
	view := httpapi.DeadLettersView{Total: total, Letters: make([]httpapi.DeadLetterView, 0, len(list))}
	for _, l := range slices.Backward(list) {
		v := httpapi.DeadLetterView{
			Time:   l.At.UTC().Format(time.RFC3339Nano),
			Type:   l.Type,
			Entity: l.Entity,
			Path:   l.Path,
			From:   l.Sender.Node,
			Reason: l.Reason,
			Bytes:  l.Bytes,
		}
		if l.Path == "" {
			v.Shard = &l.Shard
		}
		view.Letters = append(view.Letters, v)
	}
	return view
}

// Metrics implements httpapi.Observer.
func (a api) Metrics() prometheus.Gatherer { return a.n.metrics.registry }
