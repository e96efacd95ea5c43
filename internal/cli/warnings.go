package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/sharding"
)

// warningTimeout bounds the queries for a warning of a command's side effect. Their failure never fails the command.
const warningTimeout = 10 * time.Second

// warnOfLostSends names the types that may have sent to the restored ones since their backup.
func warnOfLostSends(cmd *cobra.Command, c *client.Client, restored []sharding.TypeName) {
	ctx, cancel := context.WithTimeout(cmd.Context(), warningTimeout)
	defer cancel()
	v, _ := client.Get(ctx, c, spec.Overview)
	var others []string
	for _, t := range v.Types {
		durable := t.Persistence == string(config.PersistEmbedded) || t.Persistence == string(config.PersistPostgres)
		if durable && !slices.Contains(restored, t.Name) && mayHaveState(ctx, c, t.Name) {
			others = append(others, string(t.Name))
		}
	}
	if len(others) > 0 {
		_ = tellWarnings(cmd, []string{fmt.Sprintf("other types have state (%s): if it is newer than the backup, "+
			"their Sends to the restored types since then are lost, and Sends to them may be repeated",
			strings.Join(others, ", "))})
	}
}

// mayHaveState reports whether a type has an entity, or cannot be listed.
func mayHaveState(ctx context.Context, c *client.Client, t sharding.TypeName) bool {
	for r := (spec.ListRequest{Type: t, Limit: 1}); ; {
		page, err := client.Call(ctx, c, spec.ListEntities, r)
		found := err != nil || len(page.IDs)+len(page.EscapedIDs) > 0
		if found || page.Next == "" {
			return found
		}
		r.After = page.Next
	}
}

// warnOfParkedSends counts the stuck Sends to a type, which outlive its drop.
func warnOfParkedSends(cmd *cobra.Command, c *client.Client, to sharding.TypeName) {
	ctx, cancel := context.WithTimeout(cmd.Context(), warningTimeout)
	defer cancel()
	sends := 0
	for r, more := (spec.StuckRequest{Limit: spec.MaxStuckLimit}), true; more; more = r.After != "" {
		page, _ := client.Call(ctx, c, spec.Stuck, r)
		for _, e := range page.Entities {
			for _, w := range e.Work {
				if strings.HasPrefix(w.To, string(to)+"/") {
					sends++
				}
			}
		}
		r.After = page.Next
	}
	if sends > 0 {
		_ = tellWarnings(cmd, []string{fmt.Sprintf("a new type named %s would receive at least %s to this one: see "+
			"drover entity stuck, and discard each with drover entity skip --force",
			to, command.Counted(sends, "Send"))})
	}
}

// warnOfLostMemory warns if the rules of a type move shards whose state is only in memory.
func warnOfLostMemory(cmd *cobra.Command, c *client.Client, name sharding.TypeName, rules spec.TypeRulesView) {
	violated := slices.ContainsFunc(rules.Violations, func(v spec.ViolationView) bool { return v.Shards > 0 })
	if rules.Apart+rules.Unpreferred == 0 && !violated {
		return
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), warningTimeout)
	defer cancel()
	v, _ := client.Get(ctx, c, spec.Overview)
	inMemory := func(t spec.TypeView) bool {
		return t.Name == name && t.Persistence == config.PersistMemory.String() && !t.Proxy && !t.Workers
	}
	if slices.ContainsFunc(v.Types, inMemory) {
		_ = tellWarnings(cmd, []string{fmt.Sprintf("type %s is in memory, so the shards that move lose their state",
			name)})
	}
}
