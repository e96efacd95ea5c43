package backup

import (
	"cmp"
	"context"
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A backup has the figures that the log stores for hard limits. Those of a name are put in one entry with it. Those of
// numbered shards are put first of all, and like pins only under the same layout. None replaces a figure that the
// cluster has, and none refuses a restore.

// maxFigureBytes bounds the figures of numbered shards, which are in the head. A figure takes 1 to 10 bytes.
const maxFigureBytes = 4 << 20

// Figures are those of one metric of a type with numbered shards.
type Figures struct {
	Type         sharding.TypeName `cbor:"0,keyasint"`
	Shards       uint32            `cbor:"1,keyasint"`
	KeySeparator string            `cbor:"2,keyasint,omitempty"`
	Metric       string            `cbor:"3,keyasint"`
	Packed       []byte            `cbor:"4,keyasint"` // see protocol.PackFigures
}

// FiguresPage is the Figures that one call of a restore puts.
type FiguresPage struct {
	Restore protocol.Restore `cbor:"0,keyasint"`
	Figures Figures          `cbor:"1,keyasint"`
}

func figuresOf(state *metadata.State) (all []Figures) {
	size := 0
	for _, t := range state.AllTypes() {
		if t.Named() {
			continue
		}
		separator := state.Layout(t.Name()).KeySeparator()
		for _, metric := range metadata.StoredMetrics(t) {
			packed := protocol.PackFigures(metadata.StoredFigures(t, metric))
			if size+len(packed) <= maxFigureBytes {
				size += len(packed)
				all = append(all, Figures{t.Name(), t.NumShards(), separator, metric, packed})
			}
		}
	}
	return all
}

// measuredLoad returns the stored figures of a name.
func measuredLoad(t *metadata.Type, shard uint32) (load protocol.DeclaredLoad) {
	for _, metric := range metadata.StoredMetrics(t) {
		if figure := metadata.StoredFigures(t, metric).Of(shard); figure != protocol.NoFigure {
			load = append(load, protocol.DeclaredFigure{Metric: metric, Value: figure})
		}
	}
	slices.SortFunc(load, func(a, b protocol.DeclaredFigure) int { return cmp.Compare(a.Metric, b.Metric) })
	return load
}

// fillFigures puts the figures of the restored types. Unless types are chosen, that includes those without state.
func (r *restore) fillFigures(ctx context.Context) error {
	scope := Scope{Only: r.only, Except: r.file.Omitted}
	for _, figures := range r.file.Figures {
		if !scope.Has(figures.Type) || r.version < protocol.VersionOfStoredFigures {
			continue
		}
		if err := r.cluster.PutFigures(ctx, FiguresPage{r.id, figures}); err != nil {
			return err
		}
	}
	return nil
}

// PutFigures implements Cluster.
func (s *Service) PutFigures(ctx context.Context, p FiguresPage) error {
	body, err := cbor.Marshal(p)
	if err == nil {
		policy := rpc.Policy{Idempotent: true, Check: "drover cluster restore"}
		_, err = s.calls.CallLeader(ctx, callPutFigures, body, policy)
	}
	return err
}

func (s *Service) servePutFigures(ctx context.Context, _ transport.Peer, p FiguresPage) ([]byte, error) {
	if !s.raft.Leads() || !s.raft.ConfirmLeadership(ctx) {
		return nil, rpc.ErrNotLeader
	}
	var all protocol.StoreFigures
	var mismatch string
	err := rpc.ErrNotLeader // if the server has closed
	s.raft.ViewState(func(state *metadata.State) { all, mismatch, err = p.plan(state) })
	if mismatch != "" {
		s.log.Warn("figures of the backup are not restored", "type", p.Figures.Type, "metric", p.Figures.Metric,
			"cause", mismatch)
	}
	if err != nil {
		return nil, err
	}
	for some := range slices.Chunk(all.Figures, protocol.FiguresPerEntry) {
		part := coordinator.RestoreFigures{Body: all}
		part.Body.Figures = some
		if err := s.raft.Commit(ctx, part); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// plan returns the figures to put, or why none fits.
func (p FiguresPage) plan(state *metadata.State) (all protocol.StoreFigures, mismatch string, _ error) {
	f, at, t := p.Figures, state.Restoring(), state.Type(p.Figures.Type)
	switch {
	case !at.Same(p.Restore) || at.Stage != protocol.RestoreFilling:
		return all, "", overtaken()
	case t == nil || t.Named():
		return all, "this cluster has no such type with numbered shards", nil
	case t.NumShards() != f.Shards || state.Layout(t.Name()).KeySeparator() != f.KeySeparator:
		return all, "the type has another number of shards, or another key separator", nil
	}
	figures, err := protocol.UnpackFigures(f.Packed, f.Shards)
	if err != nil {
		return all, err.Error(), nil
	}
	all = protocol.StoreFigures{Type: f.Type, Metric: f.Metric, Shards: f.Shards, ReadAt: state.Index()}
	for i, figure := range figures {
		if figure != protocol.NoFigure {
			all.Figures = append(all.Figures, protocol.ShardFigure{Shard: sharding.ShardID(i), Figure: figure})
		}
	}
	return all, "", nil
}
