package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/cli/command"
)

const readyEvery = 250 * time.Millisecond

// readyTimeout bounds one probe.
const readyTimeout = 10 * time.Second

func newReadyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ready",
		Short: "Check whether a node is ready to serve requests",
		Long: `Check whether the node at --address is ready to serve requests. If it is not, print what it is
waiting for and exit with code 1. No token is required. At the default address, HTTPS needs no
CA file either: without one, the certificate is not verified.

Use --wait to block until the node is ready, for example after a restart:

  drover ready --wait 2m`,
	}
	asJSON := command.JSONFlag(cmd)
	wait := cmd.Flags().Duration("wait", 0, "wait up to this `time` for the node to become ready")
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		if *wait < 0 {
			return command.UsageError(fmt.Errorf("--wait %s is below 0", *wait), "write it as 2m or 30s")
		}
		end := time.NewTimer(*wait)
		defer end.Stop()
		tick := time.NewTicker(readyEvery)
		defer tick.Stop()
		for {
			v, used, err := probeReady(cmd.Context(), c, client.DefaultAddress)
			c = used
			if err == nil && v.Ready || *wait == 0 {
				return tellReady(cmd, c, v, err, *asJSON)
			}
			select {
			case <-cmd.Context().Done():
				return cmd.Context().Err()
			case <-end.C:
				return tellReady(cmd, c, v, err, *asJSON)
			case <-tick.C:
			}
		}
	})
}

// probeReady asks once, and returns the client that it has used. At the local address, it switches to HTTPS if needed.
func probeReady(ctx context.Context, c *client.Client, local string) (spec.ReadyView, *client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	v, err := client.Get(ctx, c, spec.Ready)
	if p, ok := errors.AsType[*client.Error](err); ok && p.Kind() == problem.BadRequest && c.Address() == local {
		c = c.LocalProbe()
		v, err = client.Get(ctx, c, spec.Ready)
	}
	return v, c, err
}

func tellReady(cmd *cobra.Command, c *client.Client, v spec.ReadyView, err error, asJSON bool) error {
	if err != nil {
		return err
	}
	if asJSON {
		if err := command.WriteJSON(cmd.OutOrStdout(), v); err != nil || v.Ready {
			return err
		}
		return command.ExitWith(command.ExitFailure)
	}
	if v.Ready {
		_, err := fmt.Fprintf(cmd.OutOrStdout(), "the node at %s serves\n", c.Address())
		return errors.Join(err, tellWarnings(cmd, v.Warnings))
	}
	if err := tellWarnings(cmd, v.Warnings); err != nil {
		return err
	}
	var missing []string
	for _, one := range v.Conditions {
		if !one.OK {
			missing = append(missing, client.Printable(one.Name+": "+one.Why))
		}
	}
	return command.WithHint(errors.New("the node is not ready yet\n  "+strings.Join(missing, "\n  ")),
		"wait for it with --wait 2m, unless a line above names another step; its log says more")
}
