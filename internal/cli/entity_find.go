package cli

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/entity/query"
	"github.com/droverhq/drover/sharding"
)

func newFindCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "find TYPE INDEX [VALUE...]",
		Short: "Find entities or entries by an index",
		Long: `Print the entities whose first fields in an index have the given values, in the order of the index.
--from and --before bound the next field. Each line has the id, the key of an entry, and the fields
that the index shows, separated by tabs.

A value is JSON if it can be, and otherwise a string. So 42 is a number, and '"42"' a string. Put --
before a negative number.`,
		Example: `  drover entity find order status open --from 1767225600000
  drover entity find order status open --prefix acme: --count`,
		Args: func(cmd *cobra.Command, args []string) error {
			return command.Wants("TYPE", "INDEX")(cmd, args[:min(len(args), 2)])
		},
	}
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	var r spec.FindRequest
	cmd.Flags().StringVar(&r.From, "from", "", "the least `value` of the next field")
	cmd.Flags().StringVar(&r.Before, "before", "", "only values of the next field below this `value`")
	cmd.Flags().StringVar(&r.Prefix, "prefix", "", "only the entities whose ids begin with this `text`")
	cmd.Flags().StringVar(&r.After, "after", "", "continue at this `cursor`, which an earlier run has printed")
	cmd.Flags().IntVar(&r.Limit, "limit", 0, "stop after `n` results; 0 prints all")
	cmd.Flags().BoolVar(&r.Partial, "partial", false, "warn of unavailable or outdated shards, instead of failing")
	count := cmd.Flags().Bool("count", false, "print only the number of results")
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		var values []string
		for _, arg := range args[2:] {
			values = append(values, jsonOrString(arg))
		}
		r.Type, r.Index, r.Equal = sharding.TypeName(args[0]), args[1], "["+strings.Join(values, ",")+"]"
		for flag, bound := range map[string]*string{"from": &r.From, "before": &r.Before} {
			if cmd.Flags().Changed(flag) {
				*bound = jsonOrString(*bound)
			}
		}
		switch {
		case r.Limit < 0:
			return command.UsageOf(cmd)("--limit is below 0")
		case *count && (r.Limit != 0 || r.After != ""):
			return command.UsageOf(cmd)("--count takes neither --limit nor --after")
		case *count:
			return countMatches(cmd, c, r.Range(), *asJSON)
		}
		return findMatches(cmd, c, r, *asJSON)
	})
}

func jsonOrString(arg string) string {
	if json.Valid([]byte(arg)) {
		return arg
	}
	return string(contract.AppendString(nil, arg))
}

func countMatches(cmd *cobra.Command, c *client.Client, r spec.CountRequest, asJSON bool) error {
	v, err := client.Call(cmd.Context(), c, spec.Count, r)
	if err != nil {
		return err
	} else if asJSON {
		return command.WriteJSON(cmd.OutOrStdout(), v)
	}
	warnOfPartial(cmd, v.Skipped, v.Outdated)
	_, err = fmt.Fprintln(cmd.OutOrStdout(), v.Count)
	return err
}

func findMatches(cmd *cobra.Command, c *client.Client, r spec.FindRequest, asJSON bool) error {
	all := spec.FindView{Results: []spec.MatchView{}}
	found := r.After != "" // an earlier run had matches
	for left, more := cmp.Or(r.Limit, math.MaxInt), true; left > 0 && more; {
		r.Limit = min(left, query.MaxLimit)
		page, err := client.Call(cmd.Context(), c, spec.Find, r)
		if err != nil {
			return err
		}
		if asJSON {
			all.Results = append(all.Results, page.Results...)
		} else if err := printMatches(cmd.OutOrStdout(), page.Results); err != nil {
			return err
		}
		all.Outdated = all.Outdated || page.Outdated
		found = found || len(page.Results) > 0
		all.Next, all.Skipped = page.Next, append(all.Skipped, page.Skipped...)
		r.After, left, more = page.Next, left-len(page.Results), page.Next != ""
	}
	slices.Sort(all.Skipped)
	all.Skipped = slices.Compact(all.Skipped)
	if asJSON {
		return command.WriteJSON(cmd.OutOrStdout(), all)
	}
	warnOfPartial(cmd, all.Skipped, all.Outdated)
	if all.Next != "" {
		fmt.Fprintf(cmd.ErrOrStderr(), "drover: for more, add --after=%s\n", client.Printable(all.Next))
	} else if !found {
		fmt.Fprintf(cmd.ErrOrStderr(), "drover: nothing in the range matches %s; for the index's fields, run "+
			"drover index status %s\n", client.Printable(r.Equal), r.Type)
	}
	return nil
}

func warnOfPartial(cmd *cobra.Command, skipped []sharding.ShardID, outdated bool) {
	if !outdated {
		warnOfSkipped(cmd.ErrOrStderr(), skipped)
		return
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "drover: warning:", spec.OutdatedWarning)
	if len(skipped) > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "drover: warning: matches may be missing from %s\n",
			command.Counted(len(skipped), "outdated or unavailable shard"))
	}
}

func printMatches(to io.Writer, matches []spec.MatchView) error {
	out := bufio.NewWriter(to)
	for _, m := range matches {
		columns := []string{cmp.Or(client.Printable(m.EscapedID), spec.NameOf("", m.ID).Shown())}
		if m.Key != "" {
			columns = append(columns, client.Printable(m.Key))
		}
		if string(m.Fields) != "{}" {
			columns = append(columns, client.Printable(string(contract.OneLine(m.Fields))))
		}
		fmt.Fprintln(out, strings.Join(columns, "\t"))
	}
	return out.Flush()
}
