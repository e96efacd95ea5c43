package backup

import (
	"context"
	"io"
	"strings"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Options are the settings of one backup.
type Options struct {
	// Compress says that the reader accepts the compressed format.
	Compress bool
	// OnOmitted, if not nil, is called for each type that the backup leaves out.
	OnOmitted func(sharding.TypeName)
	// Number, if not nil, assigns the backup its number.
	Number func(context.Context) (protocol.BackupLineage, error)

	lineage  *protocol.BackupLineage // what Number has returned
	observer Observer                // may be nil

	withModules func(context.Context, []Strategy) []Strategy // if it is nil, the backup has no strategies
	strategies  []Strategy                                   // what that has returned
	lists       []List
}

// begin writes the head of a backup.
func (o Options) begin(to io.Writer, h Head) (*Writer, error) {
	h.Lineage, h.Strategies, h.Lists = o.lineage, o.strategies, o.lists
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

// Take writes a backup of all types that keep state in a store, or have names. If it fails after it has begun to write,
// the last thing that it writes is the reason. The stores are read in one consistent cut.
func Take(ctx context.Context, c Cluster, to io.Writer, o Options) error {
	v, err := surveyForBackup(ctx, c)
	if err != nil {
		return err
	}
	if o.withModules != nil {
		o.strategies = o.withModules(ctx, v.Strategies)
	}
	if o.Number != nil {
		// The cut comes later, so a backup has all that was acknowledged before one with a lower number began.
		lineage, err := o.Number(ctx)
		if err != nil {
			return err
		}
		o.lineage = &lineage
	}
	o.lists, err = v.withNames(ctx, c)
	if err != nil {
		return err
	}
	return takeCut(ctx, c, v, to, o)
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
	case len(v.Types)+len(v.Lists) == 0:
		return v, conflict(`a backup has the types with persistence = "embedded" or "postgres", and named types`,
			"no type of this cluster keeps state in a store")
	}
	return v, nil
}

func (v Survey) head() Head {
	return Head{
		ID: sharding.NewIncarnation(), Began: v.now, Types: v.Types, Omitted: v.Removed,
		Cluster: v.Cluster, Settings: v.Settings, Separate: v.separate, Latest: v.Latest, Version: v.Version,
		Held: v.Held,
		Pins: v.Pins, Figures: v.Figures,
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
