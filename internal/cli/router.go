package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
)

func newRouterCommand() *cobra.Command {
	return command.NewGroup("router", "Send messages through routers",
		newRouterListCommand(),
		newRouterAskCommand(),
		newRouterTellCommand(),
	)
}

func newRouterListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List a node's routers and their routees",
		Long: `List the routers of the node at --address, whether they come from its configuration or from Go code.
A router sends to the nodes that have its role. For each of them, the command shows the number of
messages sent. For smallest-mailbox, it also shows the mailbox depth and the age of that
measurement.

A node marked "taken" receives messages. A node marked "spare" is not responding, and is used only
if no other node is left.`,
	}
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		v, err := client.Get(cmd.Context(), c, spec.Routers)
		if err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		return printRouters(cmd.OutOrStdout(), v)
	})
}

func printRouters(w io.Writer, v spec.RoutersView) error {
	return command.Table(w, func(row func(...string)) {
		row("ROUTER", "STRATEGY", "PATH", "ROLE", "NODE", "STATE", "SENT", "DEPTH", "AGE")
		for _, r := range v.Routers {
			if len(r.Routees) == 0 {
				row(command.OrDash(r.Name), r.Strategy, r.Path, command.OrDash(r.Role), "-")
			}
			for _, n := range r.Routees {
				state, depth, age := "taken", "-", "-"
				if !n.Taken {
					state = "spare"
				}
				if n.Depth != nil {
					depth = strconv.FormatInt(*n.Depth, 10)
				}
				if n.Age != nil {
					age = (time.Duration(*n.Age) * time.Millisecond).String()
				}
				row(command.OrDash(r.Name), r.Strategy, r.Path, command.OrDash(r.Role), string(n.Node), state,
					fmt.Sprint(n.Sent), depth, age)
			}
		}
	})
}

func newRouterAskCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ask ROUTER JSON",
		Short: "Send a message through a router and print the reply",
		Long: `Send a message through a router and print the routee's JSON reply. Pass - as JSON to read the
message from standard input.

For a broadcast router, the command prints every node's reply and lists the nodes that did not
reply. The exit code is 1 if no node replied.`,
		Example: `  drover router ask echo '{"hello":"world"}'`,
		Args:    command.Wants("ROUTER", "JSON"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteRouters)
	timeout, asJSON := timeoutFlag(cmd), command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		body, err := readMessage(cmd, args[1])
		if err != nil {
			return err
		}
		var reply json.RawMessage
		err = printAnswer(cmd, *asJSON, *timeout, func() (_ json.RawMessage, err error) {
			reply, err = c.AskRouter(cmd.Context(), args[0], body, *timeout)
			return reply, err
		})
		if err == nil && noneAnswered(cmd.Context(), c, args[0], reply) {
			return command.WithHint(errors.New("none of the nodes replied"),
				`"failed" of the output says why, node by node`)
		}
		return err
	})
}

// noneAnswered says whether a reply is that of a router which broadcasts, without any answer. A routee's own may look
// the same.
func noneAnswered(ctx context.Context, c *client.Client, router string, reply json.RawMessage) bool {
	var all spec.AnswersView
	if json.Unmarshal(reply, &all) != nil || len(all.Answers) > 0 || len(all.Failed) == 0 {
		return false
	}
	v, err := client.Get(ctx, c, spec.Routers)
	return err == nil && slices.ContainsFunc(v.Routers, func(r spec.RouterView) bool {
		return r.Name == router &&
			r.Strategy == "broadcast"
	})
}

func newRouterTellCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "tell ROUTER JSON",
		Short: "Send a message through a router without waiting for a reply",
		Long: `Send a message through a router without waiting for a reply. Delivery is at most once. Pass - as
JSON to read the message from standard input.`,
		Example: `  drover router tell echo '{"hello":"world"}'`,
		Args:    command.Wants("ROUTER", "JSON"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteRouters)
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		body, err := readMessage(cmd, args[1])
		if err != nil {
			return err
		}
		if err := c.TellRouter(cmd.Context(), args[0], body); err != nil {
			return err
		}
		return done(cmd, *asJSON, "sent")
	})
}
