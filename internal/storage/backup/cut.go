package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// A consistent cut takes three steps. All owners finish one before any begins the next.
//
//  1. Prepare: the owner opens the logs of its shards.
//  2. Pause: it holds back new records.
//  3. Pin: it waits for the records in flight, takes a snapshot of each store, and resumes.
//
// When the first owner pins, all are paused, and each stays so until it has pinned. So all snapshots show that moment.
// An owner ends its pause by itself after maxPause. It then refuses to pin, as it does if it has lost a shard, and the
// coordinator starts again. pin.go has the owner's side.
type cut struct {
	cluster Cluster
	survey  Survey
	id      sharding.Incarnation // of the cursor on each owner
	owners  map[sharding.Member][]ShardList
	blank   []journal.Place
	types   []Type        // with their kinds
	paused  time.Duration // from the first request to pause until the last owner had resumed
}

// ShardList names some shards of a type.
type ShardList struct {
	Type sharding.TypeName  `cbor:"0,keyasint"`
	IDs  []sharding.ShardID `cbor:"1,keyasint"`
}

const (
	// maxPause is how long an owner holds back writes for one attempt.
	maxPause = time.Second
	// maxBackoff bounds the time between two attempts.
	maxBackoff = 4 * time.Second
	// lazyAttempts is how often a cut may fail because a shard got its first owner. Then all shards get one.
	lazyAttempts = 3
)

var errNewShard = errors.New("a type or a shard came into use during the backup")

// pinCut makes attempts until one succeeds. The caller must release the cut.
func pinCut(ctx context.Context, c Cluster, v Survey) (*cut, error) {
	deadline, newShards := time.Now().Add(patience), 0
	for backoff := 5 * time.Millisecond; ; backoff = min(2*backoff, maxBackoff) {
		if newShards >= lazyAttempts {
			v.Blank = nil
		}
		v.placeAll(c)
		k := &cut{cluster: c, survey: v, id: sharding.NewIncarnation(), owners: map[sharding.Member][]ShardList{}}
		err := k.pin(ctx)
		if err == nil {
			return k, nil
		}
		k.release(ctx)
		if errors.Is(err, errNewShard) {
			newShards++
		}
		if isFinal(err) || time.Now().After(deadline) {
			return nil, noCut(err)
		}
		if wait.For(ctx, k.paused+backoff/2+rand.N(backoff/2)) != nil { // writes run at least half of the time
			return nil, noCut(err)
		}
		if v, err = surveyForBackup(ctx, c); err != nil {
			return nil, err
		}
	}
}

func noCut(err error) error {
	if p, ok := errors.AsType[*problem.Error](err); ok && p.Hint != "" {
		return p
	}
	return &problem.Error{
		Kind:   problem.Unavailable,
		Detail: "the shards cannot be captured at one point in time: " + problem.Detail(err),
		Hint: "see drover cluster members and drover cluster replication, then run the command again, " +
			"here or through another node",
	}
}

// pin makes one attempt.
func (k *cut) pin(ctx context.Context) error {
	if err := k.findOwners(); err != nil {
		return err
	}
	if err := k.askAll(ctx, doPrepare, patience); err != nil {
		return err
	}
	var err error
	if k.types, err = k.survey.withKinds(ctx, k.cluster); err != nil {
		return err
	}
	began := time.Now()
	err = k.askAll(ctx, doStep, maxPause) // pause
	if err == nil {
		err = k.askAll(ctx, doStep, 2*maxPause) // pin
	}
	if k.paused = time.Since(began); err != nil {
		return err
	}

	// Epochs only grow, so a shard that is blank now was blank at the cut.
	now, err := surveyForBackup(ctx, k.cluster)
	if err != nil {
		return err
	}
	used := func(p journal.Place) bool { return !now.isBlank(p) }
	if !slices.Equal(now.Types, k.survey.Types) || slices.ContainsFunc(k.blank, used) {
		return errNewShard
	}
	return nil
}

func (k *cut) findOwners() error {
	for _, t := range k.survey.Types {
		ids := map[sharding.Member][]sharding.ShardID{}
		for i := range sharding.ShardID(t.Shards) {
			p := journal.Place{Type: t.Name, Shard: i}
			if k.survey.isBlank(p) {
				k.blank = append(k.blank, p)
				continue
			}
			owner, err := ownerOf(k.cluster, p)
			if err != nil {
				clear(k.owners) // none has been asked, so none needs a release
				return k.survey.namingAbsent(t.Name, outOfReach(p, err))
			}
			ids[owner] = append(ids[owner], i)
		}
		for owner, ids := range ids { // unordered: each has its own list
			k.owners[owner] = append(k.owners[owner], ShardList{t.Name, ids})
		}
	}
	return nil
}

// askAll sends a request to all owners at once, and stops at the first error.
func (k *cut) askAll(ctx context.Context, do action, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	calls, calling := errgroup.WithContext(ctx)
	for owner, shards := range k.owners { // unordered: they run in parallel
		r := Request{Do: do, Cursor: k.id}
		if do == doPrepare {
			r.Shards = shards
		}
		calls.Go(func() error {
			_, err := k.cluster.Ask(calling, owner, r)
			if err != nil && !isFinal(err) {
				return fmt.Errorf("node %s: %s", owner.Node, problem.Detail(err))
			}
			return err
		})
	}
	return calls.Wait()
}

// release ends the pauses and the snapshots. An owner that does not hear of it ends them by itself.
func (k *cut) release(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	var calls sync.WaitGroup
	for owner := range k.owners { // unordered: they run in parallel
		calls.Go(func() { _, _ = k.cluster.Ask(ctx, owner, Request{Do: doAbandon, Cursor: k.id}) })
	}
	calls.Wait()
}

// takeCut writes a consistent backup.
func takeCut(ctx context.Context, c Cluster, v Survey, to io.Writer, o Options) error {
	k, err := pinCut(ctx, c, v)
	if err != nil {
		return err
	}
	defer k.release(ctx)
	head := k.survey.head()
	head.Types, head.Consistent, head.Paused = k.types, true, k.paused.Milliseconds()
	w, err := o.begin(to, head)
	if err != nil {
		return err
	}
	return w.finish(k.write(ctx, w))
}

// write copies the pages of all owners. They take turns, so that no snapshot expires while another is read.
func (k *cut) write(ctx context.Context, w *Writer) error {
	for _, p := range k.blank {
		if err := w.Add(Page{Type: p.Type, Shard: p.Shard, Last: true}); err != nil {
			return err
		}
	}
	turns := semaphore.NewWeighted(pagesAtOnce)
	readers, reading := errgroup.WithContext(ctx)
	for owner, shards := range k.owners { // unordered: they run in parallel
		readers.Go(func() error {
			for _, p := range places(shards) {
				for last := false; !last; {
					err := turns.Acquire(reading, 1)
					if err != nil {
						return err
					}
					last, err = k.copyPage(reading, owner, p, w)
					if turns.Release(1); err != nil {
						return err
					}
				}
			}
			return nil
		})
	}
	return readers.Wait()
}

func (k *cut) copyPage(ctx context.Context, owner sharding.Member, p journal.Place, w *Writer) (last bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	page, err := k.cluster.Ask(ctx, owner, Request{Do: doRead, Cursor: k.id})
	if err != nil {
		return false, outOfReach(p, err)
	}
	return page.Last, w.Add(page)
}

func places(shards []ShardList) (all []journal.Place) {
	for _, s := range shards {
		for _, id := range s.IDs {
			all = append(all, journal.Place{Type: s.Type, Shard: id})
		}
	}
	return all
}
