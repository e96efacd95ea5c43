package command

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

// completePatience bounds what a shell waits for a cluster when it completes a word.
const completePatience = 500 * time.Millisecond

// completer lists what an argument may be. The client is nil where no cluster can be asked.
type completer func(ctx context.Context, c *client.Client, args []string) []string

// CompleteArgs completes each argument in its turn by what there is; nil completes nothing. Files says for which
// further ones the shell's own files are offered too: the index of the argument, or below 0 for none.
func CompleteArgs(cmd *cobra.Command, files int, by ...completer) {
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
		directive := cobra.ShellCompDirectiveNoFileComp
		if files == len(args) {
			directive = cobra.ShellCompDirectiveDefault
		}
		if len(args) >= len(by) || by[len(args)] == nil {
			return nil, directive
		}
		return complete(cmd, by[len(args)], args, begun), directive
	}
}

// CompleteFlag completes the value of a flag that cmd has.
func CompleteFlag(cmd *cobra.Command, name string, by completer) {
	values := func(cmd *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
		return complete(cmd, by, args, begun), cobra.ShellCompDirectiveNoFileComp
	}
	if err := cmd.RegisterFlagCompletionFunc(name, values); err != nil {
		panic(err) // name is a constant
	}
}

func complete(cmd *cobra.Command, by completer, args []string, begun string) (out []string) {
	parent := cmd.Context()
	if parent == nil {
		parent = context.Background()
	}
	ctx, cancel := context.WithTimeout(parent, completePatience)
	defer cancel()
	for _, s := range by(ctx, completeClient(cmd), args) {
		if strings.HasPrefix(s, begun) {
			out = append(out, s)
		}
	}
	return out
}

// completeClient is the client that the command line so far asks for.
func completeClient(cmd *cobra.Command) *client.Client {
	var f clientFlags
	if flag := cmd.Flags().Lookup("address"); flag != nil {
		f.address = flag.Value.String()
	}
	if flag := cmd.Flags().Lookup("token"); flag != nil {
		f.token = flag.Value.String()
	}
	c, err := f.open()
	if err != nil {
		return nil
	}
	return c
}

// CompleteTypes lists the cluster's types.
func CompleteTypes(ctx context.Context, c *client.Client, _ []string) (out []string) {
	if c == nil {
		return nil
	}
	v, err := client.Get(ctx, c, spec.Strategies) // a cluster that does not answer completes nothing
	if err != nil {
		return nil
	}
	for _, s := range v.Strategies {
		out = append(out, string(s.Type))
	}
	return out
}

// CompleteRouters lists the node's routers.
func CompleteRouters(ctx context.Context, c *client.Client, _ []string) (out []string) {
	if c == nil {
		return nil
	}
	v, err := client.Get(ctx, c, spec.Routers)
	if err != nil {
		return nil
	}
	for _, r := range v.Routers {
		out = append(out, r.Name)
	}
	return out
}

// CompleteNodes lists the cluster's nodes.
func CompleteNodes(ctx context.Context, c *client.Client, _ []string) (out []string) {
	if c == nil {
		return nil
	}
	v, err := client.Get(ctx, c, spec.Members)
	if err != nil {
		return nil
	}
	for _, m := range v.Members {
		out = append(out, string(m.Name))
	}
	return out
}

// CompleteShards lists the shards of the type before it.
func CompleteShards(ctx context.Context, c *client.Client, args []string) (out []string) {
	if c == nil || len(args) == 0 {
		return nil
	}
	v, err := client.Call(ctx, c, spec.Shards, spec.TypeQuery{Type: sharding.TypeName(args[0])})
	if err != nil {
		return nil
	}
	if v.Named { // also those without an owner
		page, _ := client.Call(ctx, c, spec.Names, spec.NamesQuery{Type: v.Type, Limit: spec.MaxNamesPage})
		for _, s := range page.Shards {
			out = append(out, s.Name)
		}
		return out
	}
	for _, s := range v.Shards {
		out = append(out, fmt.Sprint(s.Shard))
	}
	return out
}
