package backup

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// Options are the settings of one backup.
type Options struct {
	// Compress says that the reader accepts the compressed format. It has no effect before cluster version 6.
	Compress bool
	// OnOmitted, if not nil, is called for each type that the backup leaves out.
	OnOmitted func(sharding.TypeName)
	// Number, if not nil, assigns the backup its number, from cluster version 10.
	Number func(context.Context) (protocol.BackupLineage, error)

	lineage  *protocol.BackupLineage // what Number has returned
	observer Observer                // may be nil

	withModules func(context.Context, []Strategy) []Strategy // if it is nil, the backup has no strategies
	strategies  []Strategy                                   // what that has returned
}

// begin writes the head of a backup.
func (o Options) begin(to io.Writer, h Head) (*Writer, error) {
	h.Lineage, h.Strategies = o.lineage, o.strategies
	if o.observer != nil {
		o.observer.ObserveBackup(h.ID)
	}
	if o.OnOmitted != nil {
		for _, t := range h.Omitted {
			o.OnOmitted(t)
		}
	}
	if o.Compress {
		return NewWriter(to, h)
	}
	return newWriter(to, h, formatPlain)
}

// Take writes a backup of all types that keep state in a store. If it fails after it has begun to write, the last thing
// that it writes is the reason. From cluster version 6, the backup is one consistent cut.
func Take(ctx context.Context, c Cluster, to io.Writer, o Options) error {
	v, err := surveyForBackup(ctx, c)
	if err != nil {
		return err
	}
	if o.withModules != nil {
		o.strategies = o.withModules(ctx, v.Strategies)
	}
	if o.Number != nil && v.Version >= protocol.VersionOfRecovery {
		// The cut comes later, so a backup has all that was acknowledged before one with a lower number began.
		lineage, err := o.Number(ctx)
		if err != nil {
			return err
		}
		o.lineage = &lineage
	}
	if v.upgraded() {
		return takeCut(ctx, c, v, to, o)
	}
	o.Compress = false // an older node may have to restore it
	w, err := o.begin(to, v.head())
	if err != nil {
		return err
	}
	v.placeAll(c)
	return w.finish(eachShard(ctx, v.Types, pagesAtOnce, func(ctx context.Context, p journal.Place) error {
		if v.isBlank(p) {
			return w.Add(Page{Type: p.Type, Shard: p.Shard, Last: true})
		}
		return v.namingAbsent(p.Type, takeShard(ctx, c, p, w))
	}))
}

// surveyForBackup refuses a cluster that cannot be backed up.
func surveyForBackup(ctx context.Context, c Cluster) (Survey, error) {
	v, err := c.Survey(ctx)
	switch {
	case err != nil:
		return v, err
	case v.Restore.UnderWay():
		return v, unfinished(v.Restore)
	case len(v.Unverified) > 0:
		return v, v.unverifiedError()
	case len(v.Types) == 0:
		return v, conflict(`a backup has the types with persistence = "embedded" or "postgres"`,
			"no type of this cluster keeps state in a store")
	}
	return v, nil
}

func (v Survey) head() Head {
	return Head{
		ID: sharding.NewIncarnation(), Began: v.now, Types: v.Types, Omitted: v.Removed,
		Cluster: v.Cluster, Settings: v.Settings, Separate: v.separate, Latest: v.Latest, Version: v.Version,
	}
}

// finish ends a backup, or writes why it has failed.
func (w *Writer) finish(failure error) error {
	if failure != nil {
		why := strings.ToValidUTF8(problem.Detail(failure), "?")
		_ = w.write(frame{Failed: why}) // without it the backup is just cut off
		return failure
	}
	return w.End()
}

// takeShard writes the pages of a shard. All come from the node that gave the first one, also if the shard moves.
func takeShard(ctx context.Context, c Cluster, p journal.Place, w *Writer) error {
	var page Page
	var node sharding.Member
	var cursor sharding.Incarnation
	ask := func(ctx context.Context, do action, limit time.Duration) (Page, error) {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		return c.Ask(ctx, node, Request{Do: do, Type: p.Type, Shard: p.Shard, Cursor: cursor})
	}
	defer func() {
		if !page.Last && !node.IsZero() {
			_, _ = ask(context.WithoutCancel(ctx), doAbandon, time.Second) // or the cursor expires
		}
	}()

	err := atOwner(ctx, c, p, func(ctx context.Context, owner sharding.Member) (err error) {
		node, cursor = owner, sharding.NewIncarnation()
		page, err = ask(ctx, doFirst, patience)
		return err
	})
	if err != nil {
		return err
	}
	for {
		if err := w.Add(page); err != nil || page.Last {
			return err
		}
		if page, err = ask(ctx, doNext, patience); err != nil {
			return outOfReach(p, err)
		}
	}
}
