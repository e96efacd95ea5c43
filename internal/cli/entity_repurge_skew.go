package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/droverhq/drover/internal/api/audit"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/datamodel/keeper"
)

// Nodes tolerate clocks that differ by health.MaxSkew, so a purge that is dated shortly before the backup may have
// followed it. If the restored cluster lacks the entity, the order does not matter. Otherwise, either the entity was
// created again before the backup, or the restore has undone the purge. Only the operator can tell which.

// checkUncertain names the entities of such purges that exist, and fails if there is one. It changes nothing.
func (l *loggedPurges) checkUncertain(ctx context.Context, c *client.Client, stderr io.Writer) error {
	found := 0
	for _, r := range l.uncertain {
		p, _ := r.Purge()
		if l.seen[p] {
			continue
		}
		l.seen[p] = true
		ids, err := existingEntities(ctx, c, p)
		if err != nil {
			return fmt.Errorf("checking a purge of type %q from shortly before --since: %w", p.Type, err)
		}
		for _, id := range ids {
			fmt.Fprintf(stderr, "drover: warning: %q of type %q exists, although node %q purged it at %s\n",
				id, p.Type, r.Node, r.Time.UTC().Format(time.RFC3339))
		}
		found += len(ids)
	}
	if found == 0 {
		return nil
	}
	return command.WithHint(
		fmt.Errorf("not repeated: %s from just before --since, which may have followed the backup if clocks differed",
			command.Counted(found, "purge")),
		"purge each of them with drover entity delete --purge, unless it was created again before the backup")
}

// existingEntities returns the IDs that a purge would affect.
func existingEntities(ctx context.Context, c *client.Client, p audit.Purge) (ids []string, err error) {
	for after := ""; ; {
		var page spec.ChangesView
		if p.Prefix == "" {
			page.Entities, err = purgePage(ctx, c, []audit.Purge{p}, true)
		} else {
			page, err = client.Call(ctx, c, spec.PurgeAll, spec.PurgeAllRequest{
				Type: p.Type, Prefix: p.Prefix, After: after, AcceptDataLoss: true, Force: true, DryRun: true,
			})
		}
		for _, v := range page.Entities {
			if keeper.Outcome(v.Outcome) != keeper.Unchanged {
				ids = append(ids, v.ID)
			}
		}
		after = page.Next
		if err != nil || after == "" {
			return ids, err
		}
	}
}
