package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/sharding"
)

// Salvage makes a backup from the stores and Raft logs of a cluster that does not run any more.
type Salvage struct {
	replication.Salvage
	Types []Type
	// Warnings say what the backup may lack of the Raft log.
	Warnings []string

	stores  []*pebblestore.Stopped
	log     *StoppedLog // the newest; nil if there is none
	fromLog Head        // the fields that UseLog has set
}

// NewSalvage finds the best copy of each shard, and the newest log. It refuses stores that do not belong together.
func NewSalvage(stores []*pebblestore.Stopped, logs ...StoppedLog) (*Salvage, error) {
	if err := belongTogether(stores); err != nil {
		return nil, err
	}
	var remains []replication.Remains
	for _, store := range stores {
		remains = append(remains, store.Remains)
	}
	s := &Salvage{Salvage: replication.Salvaged(remains), stores: stores}
	for _, name := range slices.Sorted(maps.Keys(s.Shards)) {
		s.Types = append(s.Types, Type{
			Name: name, Shards: s.Shards[name], Kind: kindBeside(stores, name), KeySeparator: s.KeySeparators[name],
		})
	}
	if err := s.chooseLog(logs); err != nil {
		return nil, err
	}
	if len(s.Types) == 0 && s.log == nil {
		return nil, errNothingToSalvage
	}
	return s, nil
}

// kindBeside returns the entity kind that the data_dirs around the stores have recorded for a type. It is empty if
// none has one, or if they differ. An export needs it to read the states of a service.
func kindBeside(stores []*pebblestore.Stopped, t sharding.TypeName) (kind string) {
	for _, store := range stores {
		recorded, _ := datadir.KindIn(filepath.Join(store.Dir, ".."), t) // the kind stays unknown
		if kind != "" && recorded != "" && recorded != kind {
			return ""
		}
		kind = cmp.Or(kind, recorded)
	}
	return kind
}

func belongTogether(stores []*pebblestore.Stopped) error {
	for i, a := range stores {
		for _, b := range stores[i+1:] {
			x, y := a.Roster.Cluster, b.Roster.Cluster
			if x != y && !x.IsZero() && !y.IsZero() {
				return fmt.Errorf("the stores in %q and %q belong to different clusters", a.Dir, b.Dir)
			}
			if a.Store == b.Store {
				return fmt.Errorf("%q and %q are two states of one store, with copies of %d and of %d shards: leave "+
					"out the one that did not serve last", a.Dir, b.Dir, len(a.Replicas), len(b.Replicas))
			}
		}
	}
	return nil
}

// Absent counts the shards of a type that no store has. They were never used, or are in a store that is missing.
func (s *Salvage) Absent(t Type) (shards int) {
	for i := range sharding.ShardID(t.Shards) {
		if _, has := s.Best[journal.Place{Type: t.Name, Shard: i}]; !has {
			shards++
		}
	}
	return shards
}

// Histories counts the shards that come from diverged stores and from others, if stores of both kinds were given.
// Neither history then has all acknowledged writes.
func (s *Salvage) Histories() (diverged, others int, mixed bool) {
	for _, best := range s.Best {
		if s.stores[best.From].Diverged {
			diverged++
		} else {
			others++
		}
	}
	return diverged, others, slices.ContainsFunc(s.stores, func(store *pebblestore.Stopped) bool {
		return store.Diverged != s.stores[0].Diverged
	})
}

// Retired names the types that have state in the stores, and that no node had in its file at the end. Nobody knows how
// many shards they have, so they are left out.
func (s *Salvage) Retired() (types []sharding.TypeName) {
	for p := range s.Best {
		if s.Shards[p.Type] == 0 {
			types = append(types, p.Type)
		}
	}
	slices.Sort(types)
	return slices.Compact(types)
}

// Write writes the backup. Each shard has the highest epoch that any store has seen.
func (s *Salvage) Write(ctx context.Context, to io.Writer) error {
	head := s.fromLog
	head.ID = sharding.NewIncarnation()
	head.Began = time.Now().UnixMilli() // machine clock: no cluster runs
	head.Types, head.Omitted = s.Types, s.Retired()
	head.Salvaged, head.HasLog = true, s.log != nil
	w, err := NewWriter(to, head)
	if err != nil {
		return err
	}
	var epoch sharding.Epoch
	for _, store := range s.stores {
		epoch = max(epoch, store.Epoch)
	}
	err = eachShard(ctx, s.Types, pagesAtOnce, func(ctx context.Context, p journal.Place) error {
		return paginate(p, epoch, w.Add, func(each func(journal.Row) error) error { return s.scan(ctx, p, each) })
	})
	if err != nil {
		return err
	}
	return w.End()
}

// scan reads a shard. The rows of a child without a live marker are in its nearest ancestor that has one.
func (s *Salvage) scan(ctx context.Context, p journal.Place, each func(journal.Row) error) error {
	initial, from := s.Initial[p.Type], p
	if initial == 0 {
		return s.scanCopy(ctx, p, each)
	}
	for uint32(from.Shard) >= initial {
		live, err := s.isLive(ctx, from)
		if err != nil {
			return err
		}
		if live {
			break
		}
		from.Shard = layout.ParentOf(initial, from.Shard)
	}
	return s.scanCopy(ctx, from, func(r journal.Row) error {
		id, ok := split.EntityOf(r)
		if !ok || sharding.ShardOfEntity(id, s.KeySeparators[p.Type], s.Shards[p.Type]) != p.Shard {
			return nil
		}
		return each(r)
	})
}

func (s *Salvage) isLive(ctx context.Context, p journal.Place) (live bool, _ error) {
	err := s.scanCopy(ctx, p, func(r journal.Row) error {
		if live = split.FindMarker(r).Live; split.IsMarker(r) {
			return io.EOF
		}
		return nil
	})
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return live, err
}

func (s *Salvage) scanCopy(ctx context.Context, p journal.Place, each func(journal.Row) error) error {
	best, has := s.Best[p]
	if !has {
		return nil
	}
	store := s.stores[best.From]
	err := store.Scan(best.Kept, func(r journal.Row) error {
		if shardlog.IsSeal(r) {
			return errors.New("the cluster stopped during a restore: restore that backup into the new one")
		}
		return cmp.Or(each(r), ctx.Err())
	})
	if errors.Is(err, journal.ErrDamaged) {
		return fmt.Errorf("%s is damaged in %q: bring a copy of that store, or leave it out", p, store.Dir)
	}
	return err
}
