package cli

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/client"
	"github.com/droverhq/drover/internal/httpapi"
)

const readyEvery = 250 * time.Millisecond

func newReadyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ready",
		Short: "Say whether a node serves, and what it waits for",
		Long: `Say whether the node at --address serves, and what it waits for. Exit code 1: it does not serve. No token is
needed.
With --wait the command returns as soon as the node serves, for example after a restart:

  drover ready --wait 2m`,
	}
	asJSON := jsonFlag(cmd)
	wait := cmd.Flags().Duration("wait", 0, "how `long` to wait for it")
	return clusterCommand(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		if *wait < 0 {
			return usageError(fmt.Errorf("--wait %s is below 0", *wait), "write it as 2m or 30s")
		}
		end := time.NewTimer(*wait)
		defer end.Stop()
		tick := time.NewTicker(readyEvery)
		defer tick.Stop()
		for {
			v, err := c.Ready(cmd.Context())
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

func tellReady(cmd *cobra.Command, c *client.Client, v httpapi.ReadyView, err error, asJSON bool) error {
	if err != nil {
		return err
	}
	if asJSON {
		if err := writeJSON(cmd.OutOrStdout(), v); err != nil || v.Ready {
			return err
		}
		return exitWith(exitFailure)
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
	return withHint(errors.New("the node does not serve yet\n  "+strings.Join(missing, "\n  ")),
		"wait for it with --wait 2m, unless a line above names another step; its log says more")
}
