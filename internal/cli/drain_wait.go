package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/client"
	"github.com/droverhq/drover/internal/httpapi"
	"github.com/droverhq/drover/internal/problem"
	"github.com/droverhq/drover/internal/reach"
	"github.com/droverhq/drover/sharding"
)

// movePoll is how often a command looks that waits for shards to move.
const movePoll = 200 * time.Millisecond

// draining follows a node that gives away what it has.
type draining struct {
	client *client.Client
	show   *progress
	node   sharding.NodeID

	left   string // what it still holds; empty: it has not told
	most   int    // shards that it was seen with
	copied uint64 // bytes of the migrations under way, at the last look
}

// waitDrained returns once the node holds no shard, no standby that is being replaced, and no message for its routees.
// The limit begins anew whenever state has been copied.
func waitDrained(ctx context.Context, c *client.Client, show *progress, node string, limit time.Duration) error {
	defer show.end()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timeUp := time.AfterFunc(limit, cancel)
	defer timeUp.Stop()

	d := draining{client: c, show: show, node: sharding.NodeID(node)}
	// The pause comes first: messages may be on their way from nodes that have not heard of the drain yet.
	for rested(ctx, min(movePoll, limit/2)) {
		before := d.copied
		if empty, err := d.look(ctx); ctx.Err() == nil && (empty || err != nil) {
			return err
		}
		if d.copied != before {
			timeUp.Reset(limit)
		}
	}
	text := fmt.Sprintf("%s still holds %s after %s", node, d.left, limit)
	if d.left == "" {
		text = fmt.Sprintf("what %s still holds was not told within %s", node, limit)
	}
	hint := "wait longer, or see what is left: drover cluster members --json"
	if d.copied > 0 {
		hint = "see why its state is copied no further: drover cluster migrations"
	}
	return withHint(errors.New(text+"; the drain goes on"), hint)
}

// look asks once what the node still holds, and shows it.
func (d *draining) look(ctx context.Context) (empty bool, err error) {
	v, err := d.client.Members(ctx)
	if err != nil {
		return false, err
	}
	i := slices.IndexFunc(v.Members, func(m httpapi.MemberView) bool { return m.Name == d.node })
	if i < 0 {
		return true, nil
	}
	m := v.Members[i]
	if m.Shards > 0 {
		d.left, d.most = counted(m.Shards, "shard"), max(d.most, m.Shards)
	}
	moves, standbys, err := migrationsOff(ctx, d.client, d.node)
	if err != nil {
		return false, err
	}
	t := transferOf(slices.Concat(moves, standbys)...)
	d.copied = t.bytes

	switch {
	case m.Shards > 0:
		gone := d.most - m.Shards
		d.show.draw(t.line(uint64(gone), uint64(d.most), fmt.Sprintf("%d of %d shards handed over", gone, d.most)))
	case len(standbys) > 0:
		d.left = counted(len(standbys), "standby")
		d.show.draw(t.line(t.bytes, t.total, d.left+" to replace"))
	case m.State == httpapi.MemberFailed || m.State == httpapi.MemberLeft && m.Messages == nil:
		return true, nil // its messages have gone with it
	case m.Messages == nil:
		d.left = ""
	case *m.Messages == 0:
		return true, nil
	default:
		d.left = counted(int(*m.Messages), "message")
	}
	return false, nil
}

// migrationsOff gives the moves away from some nodes, and the migrations that replace a standby on one of them.
func migrationsOff(ctx context.Context, c *client.Client, nodes ...sharding.NodeID) (
	moves, standbys []httpapi.MigrationView, err error,
) {
	v, err := c.Migrations(ctx)
	if p, ok := errors.AsType[*client.Error](err); ok && p.Kind() == problem.NotFound {
		return nil, nil, nil // the node runs an older release
	}
	there := map[sharding.TypeName]map[sharding.ShardID]bool{}
	for _, m := range v.Migrations {
		if m.Purpose == httpapi.PurposeMove {
			if slices.Contains(nodes, m.From) {
				moves = append(moves, m)
			}
			continue
		}
		if there[m.Type] == nil {
			if there[m.Type], err = standbysOn(ctx, c, m.Type, nodes); err != nil {
				break
			}
		}
		if there[m.Type][m.Shard] {
			standbys = append(standbys, m)
		}
	}
	return moves, standbys, err
}

func standbysOn(ctx context.Context, c *client.Client, t sharding.TypeName, nodes []sharding.NodeID) (
	map[sharding.ShardID]bool, error,
) {
	v, err := c.Shards(ctx, string(t))
	there := map[sharding.ShardID]bool{}
	for _, s := range v.Shards {
		if slices.Contains(nodes, s.Standby) {
			there[s.Shard] = true
		}
	}
	return there, err
}

// waitLeft returns once the node that answers has closed its port. Until then it shows what draining nodes hand over.
func waitLeft(ctx context.Context, c *client.Client, show *progress) error {
	defer show.end()
	copied, left := false, 0 // state was seen on its way; shards at the last look
	for rested(ctx, movePoll) {
		v, err := c.Members(ctx) // a node that is about to end answers with problems, or breaks a connection
		switch {
		case reach.Refused(err) && copied && left > 0:
			return fmt.Errorf("the node has ended with %s left to hand over: keep its data_dir, and start it again if "+
				"drover cluster shards shows any that wait for it", counted(left, "shard"))
		case reach.Refused(err):
			return nil
		case errors.Is(err, context.DeadlineExceeded):
			return err
		case err != nil:
			continue
		}
		var nodes []sharding.NodeID
		shards := 0
		for _, m := range v.Members {
			if m.State == httpapi.MemberDraining {
				nodes, shards = append(nodes, m.Name), shards+m.Shards
			}
		}
		left = shards
		if moves, standbys, err := migrationsOff(ctx, c, nodes...); err == nil {
			copied = copied || slices.ContainsFunc(moves, func(m httpapi.MigrationView) bool {
				return m.Phase != httpapi.PhaseSwitching
			})
			t := transferOf(slices.Concat(moves, standbys)...)
			show.draw(t.line(t.bytes, t.total, counted(shards, "shard")+" to hand over"))
		}
	}
	return ctx.Err()
}
