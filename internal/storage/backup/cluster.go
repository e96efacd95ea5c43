package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// Cluster is what a backup and a restore need of the node that they run on.
type Cluster interface {
	// Survey asks the leader.
	Survey(ctx context.Context) (Survey, error)
	// Advance returns once the log has a restore at a stage.
	Advance(ctx context.Context, to protocol.Restore) error
	// Apply returns once the settings of a backup are in force, and no forbidden node has a replica of their types.
	Apply(ctx context.Context, settings []Setting) error
	// Names returns the lists of all named types, as of one point in the log.
	Names(ctx context.Context) (map[sharding.TypeName][]Name, error)
	// PutNames returns once the log has the names of a page, and their pins.
	PutNames(ctx context.Context, p NamesPage) error
	// PutPins returns once the log has the pins of a page that fit the cluster.
	PutPins(ctx context.Context, p PinsPage) error
	// PutFigures returns once the log has the figures of a page, if they fit the cluster.
	PutFigures(ctx context.Context, p FiguresPage) error
	// Home gives the record of a shard. It has a shard placed that has no home.
	Home(p journal.Place) protocol.ShardRecord
	// Ask brings a request to the Owner of a node.
	Ask(ctx context.Context, node sharding.Member, r Request) (Page, error)
	// Kinds asks a node for the kinds of the types that it hosts.
	Kinds(ctx context.Context, node sharding.Member) (Kinds, error)
}

// Survey is what the replicated log knows of the state of entities.
type Survey struct {
	Types []Type `cbor:"0,keyasint"`
	// Blank has a byte for each shard. It is 1 if the shard surely has no state, so that nobody needs to be asked.
	Blank   map[sharding.TypeName][]byte `cbor:"1,keyasint"`
	Restore protocol.Restore             `cbor:"2,keyasint"`
	// Version is the active cluster version.
	Version uint8                                   `cbor:"3,keyasint,omitempty"`
	Hosts   map[sharding.TypeName][]sharding.Member `cbor:"4,keyasint,omitempty"`
	// Removed are the persistent types that no node has any more. They are not among Types.
	Removed []sharding.TypeName `cbor:"5,keyasint,omitempty"`
	// Absent are the nodes that are not registered and may have a type that no member hosts.
	Absent []string `cbor:"6,keyasint,omitempty"`
	// Unverified are the types in a database that no known node has, but that a node which the cluster no longer knows
	// may have. They are among Types, and a backup fails while there is one.
	Unverified []sharding.TypeName `cbor:"7,keyasint,omitempty"`
	// Latest is for Head.Latest.
	Latest   uint64               `cbor:"15,keyasint,omitempty"`
	Cluster  sharding.Incarnation `cbor:"8,keyasint,omitzero"`
	Settings []Setting            `cbor:"9,keyasint,omitempty"`
	// Strategies have no modules.
	Strategies []Strategy `cbor:"16,keyasint,omitempty"`
	// Lists have no names.
	Lists []List `cbor:"17,keyasint,omitempty"`
	Pins  []Pins `cbor:"18,keyasint,omitempty"`
	Held  bool   `cbor:"19,keyasint,omitempty"`

	Figures []Figures `cbor:"20,keyasint,omitempty"`

	separate []sharding.TypeName // for Head.Separate
	// now is the time of the Clock when the survey was made, in ms since 1970.
	now int64
}

// SurveyOf reads the leader's state. known are the nodes in its gossip list, whatever their status.
func SurveyOf(s *metadata.State, known []sharding.NodeID) Survey {
	v := Survey{Blank: map[sharding.TypeName][]byte{}, Restore: s.Restoring(), Version: s.Version()}
	v.Hosts = map[sharding.TypeName][]sharding.Member{}
	v.Cluster, _ = s.ClusterID()
	v.Lists = listsOf(s)
	members := s.Members()
	for _, m := range members {
		for _, name := range m.Hosts {
			v.Hosts[name] = append(v.Hosts[name], m.Member)
		}
	}
	for _, name := range s.Types() {
		where := s.Persistence(name)
		if where == "" {
			continue
		}
		if len(v.Hosts[name]) == 0 && v.noteUnhosted(s, name, known) {
			continue
		}
		shards, _ := s.NumShards(name)
		blank, layout := make([]byte, shards), s.Layout(name)
		for i := range blank {
			// A database may have rows of a shard that this cluster has never placed.
			r, _ := s.Shard(name, layout.Serving(sharding.ShardID(i)))
			if r.Epoch == 0 && where == protocol.PersistEmbedded {
				blank[i] = 1
			}
		}
		v.Types = append(v.Types, Type{Name: name, Shards: shards, KeySeparator: layout.KeySeparator()})
		v.Blank[name] = blank
	}
	return v
}

func (v Survey) isBlank(p journal.Place) bool {
	blank := v.Blank[p.Type]
	return int(p.Shard) < len(blank) && blank[p.Shard] == 1
}

const (
	// patience is how long a shard may be out of reach, as in a move or a failover, and how long one page may take.
	patience = time.Minute
	// pagesAtOnce bounds the memory that is needed.
	pagesAtOnce = 4
	// stepsAtOnce is for requests without rows. It leaves room for other calls between two nodes.
	stepsAtOnce = 12
)

// placeAll asks at once for the homes of all shards that are not blank. A strategy then gives them in a few calls.
func (v Survey) placeAll(c Cluster) {
	for _, t := range v.Types {
		for i := range sharding.ShardID(t.Shards) {
			if p := (journal.Place{Type: t.Name, Shard: i}); !v.isBlank(p) {
				c.Home(p)
			}
		}
	}
}

// eachShard does something for all shards of some types, for several at a time, up to the first error.
func eachShard(ctx context.Context, types []Type, atOnce int, do func(context.Context, journal.Place) error) error {
	workers, working := errgroup.WithContext(ctx)
	workers.SetLimit(atOnce)
	for _, t := range types {
		for i := uint32(0); i < t.Shards && working.Err() == nil; i++ {
			workers.Go(func() error { return do(working, journal.Place{Type: t.Name, Shard: sharding.ShardID(i)}) })
		}
	}
	if err := workers.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

// atOwner has the owner of a shard do something. It tries again, wherever the shard is by then, until it is done,
// refused, or out of patience.
func atOwner(ctx context.Context, c Cluster, p journal.Place, do func(context.Context, sharding.Member) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for pause := time.Millisecond; ; pause = min(2*pause, time.Second/4) {
		owner, err := ownerOf(c, p)
		if err == nil {
			err = do(ctx, owner)
		}
		if err == nil || isFinal(err) {
			return err
		}
		if wait.For(ctx, pause) != nil {
			return outOfReach(p, err)
		}
	}
}

// isFinal reports whether a retry on this node is pointless.
func isFinal(err error) bool {
	return rpc.HasKind(err, problem.Conflict) || errors.Is(err, rpc.ErrCutOff)
}

func ownerOf(c Cluster, p journal.Place) (owner sharding.Member, err error) {
	switch home := c.Home(p); {
	case home.State == protocol.Waiting:
		return owner, fmt.Errorf("it waits for node %s, which has its state", home.Source.Node)
	case home.Owner.IsZero():
		return owner, errors.New("it has no owner")
	default:
		return home.Owner, nil
	}
}

func outOfReach(p journal.Place, err error) error {
	if errors.Is(err, rpc.ErrCutOff) {
		return err
	}
	return &problem.Error{
		Kind:   problem.Unavailable,
		Detail: fmt.Sprintf("%s is unavailable: %s", p, problem.Detail(err)),
		Hint:   fmt.Sprintf("see drover shard explain %s %d, then run the same command again", p.Type, p.Shard),
	}
}

func conflict(hint, format string, args ...any) error {
	return &problem.Error{Kind: problem.Conflict, Detail: fmt.Sprintf(format, args...), Hint: hint}
}

func unfinished(r protocol.Restore) error {
	detail, hint := Unfinished(r)
	return conflict(hint+"; or begin with a new cluster", "%s", detail)
}
