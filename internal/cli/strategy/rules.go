package strategy

import (
	"github.com/spf13/cobra"

	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/cli/command"
)

// ruleFlags are the placement rules of a simulated type. They take the place of those in a scenario.
type ruleFlags struct {
	require string
	prefer  []string
}

func (f *ruleFlags) addRuleFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.require, "require", "", "`selector` that every owner and standby must match")
	cmd.Flags().StringArrayVar(&f.prefer, "prefer", nil, "`selector` for the owners; repeatable, best first")
}

func (f *ruleFlags) applyRules(cmd *cobra.Command, plays ...*scenario.Scenario) error {
	if _, err := selector.ParseRules(f.require, f.prefer); err != nil {
		return command.UsageOf(cmd)("--%w", err)
	}
	for _, play := range plays {
		if cmd.Flags().Changed("require") {
			play.Cluster.Require(f.require)
		}
		if len(f.prefer) > 0 {
			play.Cluster.Prefer(f.prefer...)
		}
	}
	return nil
}
