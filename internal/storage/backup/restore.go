package backup

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

const newCluster = "to keep that type as it is, name only the others with --type; otherwise restore into a new " +
	"cluster, and keep clients and the types that send to it away until that is done"

// Restore restores the types in only, or else all types of a backup. They have to be empty, and other types stay
// served. It also finishes an interrupted restore of the same backup and types.
//
// It seals all shards before it fills one, and fills all before it unseals one. So nothing is served of a backup that
// turns out to be damaged, and no restored entity sends to one whose state has yet to come. Each step may be done
// twice: a page only puts rows, and only a sealed shard takes it.
func Restore(ctx context.Context, c Cluster, from io.Reader, only ...sharding.TypeName) error {
	file, err := NewReader(from)
	if err != nil {
		return unreadable(err)
	}
	return (&restore{cluster: c, file: file, only: only}).run(ctx)
}

func (r *restore) run(ctx context.Context) error {
	at, err := r.begin(ctx, r.only)
	if err != nil {
		r.undoIfRefused(err)
		return err
	}
	r.id = at
	if at.Stage == protocol.RestoreFilling {
		err = r.fillFigures(ctx) // before the seals, which have shards placed
		if err == nil {
			err = r.askEmpty(ctx, Survey{Types: r.types}, doSeal)
		}
		if err == nil {
			err = r.fill(ctx)
		} else if hasState(err) {
			err = cmp.Or(r.abandon(ctx, at), err)
			r.undoIfRefused(err)
		}
		if err == nil {
			err = r.fillLists(ctx)
		}
		if err == nil {
			err = r.fillPins(ctx)
		}
		if rpc.HasKind(err, problem.Conflict) {
			err = cmp.Or(r.checkOvertaken(ctx, at), err)
		}
	} else { // all rows are there, and entities may have changed some since
		err = unreadable(r.file.Each(func(Page) error { return nil }))
	}
	if err != nil {
		return err
	}
	return r.open(ctx, at)
}

type restore struct {
	cluster Cluster
	file    *Reader
	only    []sharding.TypeName // as the operator has named them
	types   []Type              // those to restore, as the cluster has them
	lists   []List              // those to restore, as the backup has them
	id      protocol.Restore    // zero until it has begun
	version uint8               // of the cluster
	held    bool                // see NeedsHold
	// undo reverts the settings that this attempt has applied. It is nil before there are any.
	undo func()
	// applyStrategies and prepareUndo may be nil.
	prepareUndo     func(context.Context, *Head, []sharding.TypeName, Survey) func()
	applyStrategies func(context.Context, *Head, []sharding.TypeName, Survey) error
}

// begin refuses a cluster that does not fit, and says how far the restore has come.
func (r *restore) begin(ctx context.Context, only []sharding.TypeName) (at protocol.Restore, err error) {
	v, err := r.cluster.Survey(ctx)
	if err != nil {
		return at, err
	}
	r.version = v.Version
	if r.types, err = r.choose(ctx, v, only); err != nil {
		return at, err
	}
	r.lists, err = r.chooseLists(v, only)
	if err != nil {
		return at, err
	}
	at = protocol.Restore{Backup: r.file.ID, Stage: protocol.RestoreFilling}
	at.Partial = len(only) > 0 || len(r.types) < len(v.Types)+len(v.Removed)
	at.Types, v.Types = joinNames(r.types, r.lists...), r.types
	was := v.Restore
	switch sameFile := was.Backup == at.Backup; {
	case was.UnderWay() && (was.Same(at) || sameFile && was.Types == "" && len(r.types) == len(r.file.Types)):
		was.Partial = was.Partial || at.Partial && was.Types != ""
		return was, nil
	case was.UnderWay():
		return at, unfinished(was)
	case sameFile && slices.ContainsFunc(r.types, func(t Type) bool { return was.Covers(t.Name) }):
		return at, r.refuseRepeat(ctx, was)
	}
	if was.Same(at) { // it has only lists, and the log would take its stages for repeats
		return at, r.refuseRepeat(ctx, was)
	}
	if v.Version < r.file.minVersion() {
		return at, conflict(
			"upgrade all nodes and run drover cluster upgrade --activate, or restore into a new cluster",
			"the backup needs cluster version %d, and version %d is active", r.file.minVersion(), v.Version)
	}
	if err := r.checkListsEmpty(v); err != nil {
		return at, err
	}
	if err := r.askEmpty(ctx, v, doCheck); err != nil {
		return at, err
	}
	if r.prepareUndo != nil {
		r.undo = r.prepareUndo(ctx, &r.file.Head, only, v)
	}
	if settings := r.file.SettingsFor(only); len(settings) > 0 {
		if err := r.cluster.Apply(ctx, settings); err != nil {
			return at, err
		}
	}
	if r.applyStrategies != nil {
		if err := r.applyStrategies(ctx, &r.file.Head, only, v); err != nil {
			return at, err
		}
	}
	return at, r.enter(ctx, at)
}

// undoIfRefused leaves the settings after any other error, since the restore may have begun.
func (r *restore) undoIfRefused(err error) {
	if r.undo != nil && rpc.HasKind(err, problem.Conflict) {
		r.undo()
	}
}

// enter puts the restore into the log. The leader refuses that until the empty shards have left the nodes that their
// policies forbid, so it waits while they make progress.
func (r *restore) enter(ctx context.Context, at protocol.Restore) error {
	since := map[string]time.Time{} // by refusal, which has the number of such shards
	for {
		err := r.cluster.Advance(ctx, at)
		if !rpc.HasKind(err, problem.Conflict) || !strings.HasPrefix(problem.Detail(err), coordinator.RestoreWaits) {
			return err
		}
		why := problem.Detail(err)
		since[why] = cmp.Or(since[why], time.Now()) // machine clock: it only measures the wait
		if time.Since(since[why]) > patience {
			return conflict("see drover shard explain; add a node that the policy permits, or resume rebalancing; "+
				"then run the same command again", "no data was restored, because %s", why)
		}
		if err := wait.For(ctx, violationPollInterval); err != nil {
			return err
		}
	}
}

// refuseRepeat refuses types that a finished restore of the same backup has covered. It unseals them first, since an
// overtaken restore of an earlier release may have left shards sealed.
func (r *restore) refuseRepeat(ctx context.Context, done protocol.Restore) error {
	all := len(r.types)
	r.types = slices.DeleteFunc(r.types, func(t Type) bool { return !done.Covers(t.Name) })
	if err := r.askAll(ctx, Request{Do: doUnseal, Above: done.Above}); err != nil {
		return err
	}
	if len(r.types) < all {
		return conflict("name only the other types with --type",
			"this backup has been restored here already for some types: %s", joinNames(r.types))
	}
	return conflict("to go back to it once more, restore into a new cluster",
		"this backup has been restored here already, and the cluster has been in use since")
}

// open serves the filled shards under new epochs.
func (r *restore) open(ctx context.Context, at protocol.Restore) error {
	v, err := r.cluster.Survey(ctx) // for the time
	if err != nil {
		return err
	}
	if r.file.NeedsHold(time.UnixMilli(v.now), r.only) {
		if _, asked := r.cluster.(*holding); len(r.only) > 0 && !asked {
			return conflict("run the same command with --hold, which finishes the restore",
				"the restored types stay sealed: %v", ErrNeedsHold)
		}
		r.cluster, r.held = &holding{Cluster: r.cluster}, true
	}
	at.Stage = protocol.RestoreOpening
	at.Above = epochFloor(r.file.Epoch, r.file.Began, v.now)
	at.After = timeFloor(r.file.Latest, r.file.Began, v.now)
	if err := r.cluster.Advance(ctx, at); err != nil {
		return err
	}
	v, err = r.cluster.Survey(ctx) // an earlier or concurrent attempt may have chosen the epoch
	if err != nil {
		return err
	}
	if !v.Restore.Same(at) { // that attempt has finished, and another restore may have sealed shards since
		return overtaken()
	}
	at.Above = v.Restore.Above
	if err := r.askAll(ctx, Request{Do: doUnseal, Above: at.Above}); err != nil {
		return err
	}
	at.Stage = protocol.RestoreDone
	return r.cluster.Advance(ctx, at)
}

// checkOvertaken returns nil unless a concurrent restore of the same backup has filled all shards.
func (r *restore) checkOvertaken(ctx context.Context, at protocol.Restore) error {
	v, err := r.cluster.Survey(ctx)
	if err != nil || !v.Restore.Same(at) || v.Restore.Stage == protocol.RestoreFilling {
		return err
	}
	return overtaken()
}

func overtaken() error {
	return conflict("if the other command has failed, run it again",
		"another restore of the same backup has overtaken this one")
}

// fits returns the cluster's types that a backup has. It refuses a cluster that lacks one, or runs another kind in it.
func fits(backup, cluster []Type) (types []Type, _ error) {
	for _, t := range backup {
		i := slices.IndexFunc(cluster, func(c Type) bool { return c.Name == t.Name })
		if i < 0 {
			return nil, conflict(`add that [[type]] to node.toml, with persistence = "embedded" or "postgres", or `+
				"name only the other types with --type",
				"the backup has the type %q with %d shards, and this cluster keeps no state of it", t.Name, t.Shards)
		}
		if kind := cluster[i].Kind; t.Kind != "" && kind != "" && kind != t.Kind {
			return nil, conflict("give the type the entity of the backup; if the kind was only renamed, restore with "+
				"the program that has the old name, and then upgrade",
				"type %s has the entity kind %q in the backup, and %q in this cluster", t.Name, t.Kind, kind)
		}
		types = append(types, cluster[i])
	}
	return types, nil
}

// fill brings each row to its shard. Their order does not matter.
func (r *restore) fill(ctx context.Context) error {
	workers, working := errgroup.WithContext(ctx)
	workers.SetLimit(pagesAtOnce)
	send := func(p journal.Place, rows []Row) {
		if len(rows) > 0 && working.Err() == nil {
			workers.Go(func() error { return r.ask(working, p, Request{Do: doFill, Rows: rows}) })
		}
	}
	targets, sameShards := map[sharding.TypeName]Type{}, map[sharding.TypeName]bool{}
	for _, t := range r.types {
		targets[t.Name] = t
	}
	for _, t := range r.file.Types {
		sameShards[t.Name] = t.Shards == targets[t.Name].Shards && t.KeySeparator == targets[t.Name].KeySeparator
	}
	moved := resharder{give: send, batches: map[journal.Place]batch{}}
	unread := r.file.Each(func(p Page) error {
		if _, chosen := targets[p.Type]; !chosen {
			return working.Err()
		}
		if sameShards[p.Type] {
			send(p.place(), p.Rows)
		} else if err := moved.add(p, targets[p.Type]); err != nil {
			return err
		}
		return working.Err()
	})
	if unread == nil {
		moved.flushAll()
	}
	if err := cmp.Or(workers.Wait(), ctx.Err()); err != nil {
		return err
	}
	return unreadable(unread)
}

func (r *restore) askAll(ctx context.Context, q Request) error {
	Survey{Types: r.types}.placeAll(r.cluster)
	return eachShard(ctx, r.types, stepsAtOnce, func(ctx context.Context, p journal.Place) error {
		return r.ask(ctx, p, q)
	})
}

func (r *restore) ask(ctx context.Context, p journal.Place, q Request) error {
	q.Type, q.Shard, q.Restore = p.Type, p.Shard, &r.id
	return atOwner(ctx, r.cluster, p, func(ctx context.Context, owner sharding.Member) error {
		_, err := r.cluster.Ask(ctx, owner, q)
		return err
	})
}

func unreadable(err error) error {
	if err == nil {
		return nil
	}
	hint := "send a whole copy of the backup"
	if errors.Is(err, ErrEncrypted) {
		hint = "decrypt it with age, or use drover cluster restore --identity FILE"
	}
	return &problem.Error{Kind: problem.BadRequest, Detail: err.Error(), Hint: hint}
}
