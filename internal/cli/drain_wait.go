package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/net/reach"
	"github.com/droverhq/drover/sharding"
)

// movePoll is how often a command looks that waits for shards to move.
const movePoll = 200 * time.Millisecond

// draining follows a node that gives away what it has.
type draining struct {
	client *client.Client
	show   *command.Progress
	node   sharding.NodeID
	typ    sharding.TypeName // empty: the whole node drains

	seen    bool              // the drain of typ has been listed
	left    string            // what it still holds; empty: it has not told
	most    int               // shards that it was seen with
	copied  uint64            // bytes of the migrations under way, at the last look
	waiting *spec.WaitingView // likewise; nil: no shard waits for its clients
}

// waitDrained returns once the node holds no shard, no standby that it can give up, and no message for its routees.
// With a type, only its shards and standbys count. The limit restarts whenever state has been copied, and while
// shards wait for their clients, which proxy.move_wait bounds.
func waitDrained(ctx context.Context, c *client.Client, show *command.Progress, node, typ string,
	limit time.Duration) error {
	defer show.End()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timeUp := time.AfterFunc(limit, cancel)
	defer timeUp.Stop()

	d := draining{client: c, show: show, node: sharding.NodeID(node), typ: sharding.TypeName(typ)}
	// The pause comes first: messages may be on their way from nodes that have not heard of the drain yet.
	for wait.For(ctx, min(movePoll, limit/2)) == nil {
		before := d.copied
		if empty, err := d.look(ctx); ctx.Err() == nil && (empty || err != nil) {
			return err
		}
		if d.copied != before || d.waiting != nil {
			timeUp.Reset(limit)
		}
	}
	text := fmt.Sprintf("%s still holds %s after %s", node, d.left, limit)
	if d.left == "" {
		text = fmt.Sprintf("%s did not report what it still holds within %s", node, limit)
	}
	hint := "wait longer, or see what is left: drover cluster members --json"
	if d.copied > 0 {
		hint = "see why its migrations have stalled: drover cluster migrations"
	}
	return command.WithHint(errors.New(text+"; the drain continues"), hint)
}

// look asks once what the node still holds, and shows it.
func (d *draining) look(ctx context.Context) (empty bool, err error) {
	v, err := client.Get(ctx, d.client, spec.Members)
	if err != nil {
		return false, err
	}
	i := slices.IndexFunc(v.Members, func(m spec.MemberView) bool { return m.Name == d.node })
	if i < 0 {
		return true, nil
	}
	m := v.Members[i]
	d.waiting = m.Waiting
	if d.typ != "" {
		return d.lookAtType(ctx, m.DrainingTypes)
	}
	if m.Shards > 0 {
		d.left, d.most = command.Counted(m.Shards, "shard"), max(d.most, m.Shards)
	}
	moves, standbys, err := migrationsOff(ctx, d.client, d.node)
	if err != nil {
		return false, err
	}
	t := transferOf(slices.Concat(moves, standbys)...)
	d.copied = t.bytes
	held := len(standbys)
	if m.Shards == 0 { // those without a replacement are dropped
		if held, err = d.standbysHeld(ctx); isUnavailable(err) {
			return false, nil
		} else if err != nil {
			return false, err
		}
	}

	switch {
	case m.Shards > 0:
		d.drawShards(t, m.Shards)
	case held > 0:
		d.drawStandbys(t, held)
	case m.State == spec.MemberFailed || m.State == spec.MemberLeft && m.Messages == nil:
		return true, nil // its messages have gone with it
	case m.Messages == nil:
		d.left = ""
	case *m.Messages == 0:
		return true, nil
	default:
		d.left = command.Counted(int(*m.Messages), "message")
	}
	return false, nil
}

// lookAtType is look for the drain of one type.
func (d *draining) lookAtType(ctx context.Context, drains []spec.TypeDrainView) (empty bool, err error) {
	i := slices.IndexFunc(drains, func(v spec.TypeDrainView) bool { return v.Type == d.typ })
	switch {
	case i < 0 && d.seen:
		return false, command.WithHint(fmt.Errorf("the drain of %s ended early: it was canceled, or %s stopped or "+
			"lost its lease", d.typ, d.node), "see where the shards are: drover cluster shards "+string(d.typ))
	case i < 0: // the node that answers has not heard of it yet
		return false, nil
	}
	held := drains[i]
	if d.seen = true; held.Shards+held.Standbys == 0 {
		return true, nil
	}
	d.left, d.most = command.Counted(held.Shards, "shard"), max(d.most, held.Shards)
	if held.Shards == 0 {
		d.left = command.Counted(held.Standbys, "standby")
	}
	moves, standbys, err := migrationsOff(ctx, d.client, d.node)
	if err != nil {
		return false, err
	}
	t := transferOf(slices.DeleteFunc(slices.Concat(moves, standbys),
		func(m spec.MigrationView) bool { return m.Type != d.typ })...)
	if d.copied = t.bytes; held.Shards > 0 {
		d.drawShards(t, held.Shards)
	} else {
		d.drawStandbys(t, held.Standbys)
	}
	return false, nil
}

func (d *draining) drawShards(t transfer, left int) {
	gone := d.most - left
	text := fmt.Sprintf("%d of %d shards handed over", gone, d.most)
	if w := d.waiting; w != nil {
		text += fmt.Sprintf(", %d in use for at most %s more", w.Shards, time.Duration(w.SecondsLeft)*time.Second)
	}
	d.show.Draw(t.line(uint64(gone), uint64(d.most), text))
}

func (d *draining) drawStandbys(t transfer, left int) {
	d.left = command.Counted(left, "standby")
	d.show.Draw(t.line(t.bytes, t.total, d.left+" to replace"))
}

// isUnavailable reports whether an error may pass by itself, as during an election.
func isUnavailable(err error) bool {
	p, ok := errors.AsType[*client.Error](err)
	return ok && p.Kind() == problem.Unavailable
}

// standbysHeld counts the node's in-sync standbys.
func (d *draining) standbysHeld(ctx context.Context) (count int, err error) {
	v, err := client.Get(ctx, d.client, spec.Replication)
	for _, n := range v.Nodes {
		if n.Node == d.node {
			count += n.Standbys
		}
	}
	return count, err
}

// migrationsOff gives the moves away from some nodes, and the migrations that replace a standby on one of them.
func migrationsOff(ctx context.Context, c *client.Client, nodes ...sharding.NodeID) (
	moves, standbys []spec.MigrationView, err error,
) {
	v, err := client.Get(ctx, c, spec.Migrations)
	there := map[sharding.TypeName]map[sharding.ShardID]bool{}
	for _, m := range v.Migrations {
		if m.Purpose == spec.PurposeMove {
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
	v, err := client.Call(ctx, c, spec.Shards, spec.TypeQuery{Type: t})
	there := map[sharding.ShardID]bool{}
	for _, s := range v.Shards {
		for _, node := range s.Standbys {
			there[s.Shard] = there[s.Shard] || slices.Contains(nodes, node)
		}
	}
	return there, err
}

// waitLeft returns once the node that answers has closed its port. Until then it shows what draining nodes hand over.
func waitLeft(ctx context.Context, c *client.Client, show *command.Progress) error {
	defer show.End()
	copied, left := false, 0 // state was seen on its way; shards at the last look
	for wait.For(ctx, movePoll) == nil {
		// A node that is about to end answers with problems, or breaks a connection.
		v, err := client.Get(ctx, c, spec.Members)
		switch {
		case reach.Refused(err) && copied && left > 0:
			return fmt.Errorf("the node has exited with %s left to hand over: keep its data_dir, and restart it if "+
				"drover cluster shards shows any that wait for it", command.Counted(left, "shard"))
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
			if m.State == spec.MemberDraining {
				nodes, shards = append(nodes, m.Name), shards+m.Shards
			}
		}
		left = shards
		if moves, standbys, err := migrationsOff(ctx, c, nodes...); err == nil {
			copied = copied || slices.ContainsFunc(moves, func(m spec.MigrationView) bool {
				return m.Phase != spec.PhaseSwitching
			})
			t := transferOf(slices.Concat(moves, standbys)...)
			show.Draw(t.line(t.bytes, t.total, command.Counted(shards, "shard")+" to hand over"))
		}
	}
	return ctx.Err()
}
