package cli

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/storage/postgres"
)

// configFlags are the flags of every command that reads a node's configuration.
type configFlags struct {
	cmd     *cobra.Command
	file    string
	set     []string
	noFiles bool // the files that the configuration names need not be there
	foreign bool // the configuration may be that of another program, with entities of its own
}

// addConfigFlags adds --config, which may be an argument too, and --set.
func addConfigFlags(cmd *cobra.Command) *configFlags {
	f := &configFlags{cmd: cmd}
	cmd.Args = command.Wants("[FILE]")
	cmd.Flags().StringVar(&f.file, "config", "node.toml", "configuration `file`")
	// Not a StringSlice: that would split lists at their commas.
	cmd.Flags().StringArrayVar(&f.set, "set", nil,
		"override a setting with `key=value`, where key is a dotted path and value is TOML or a bare word; "+
			"repeatable")
	return f
}

// load reads defaults, file, environment and flags. Every error is a usage error and names key and value.
func (f *configFlags) load(args []string) (*config.Config, error) {
	if len(args) > 0 {
		if f.cmd.Flags().Changed("config") && f.file != args[0] {
			return nil, command.UsageError(fmt.Errorf("both %q and --config %q are given", args[0], f.file),
				"name one file")
		}
		f.file = args[0]
	}
	c, err := config.Load(config.Options{File: f.file, Env: os.Environ(), Set: f.set, Files: !f.noFiles,
		Foreign: f.foreign, CheckPostgres: postgres.CheckSSLMode})
	if err == nil {
		return c, nil
	}
	if errors.Is(err, config.ErrNoFile) {
		return nil, command.UsageError(err, "name another with --config, or make one: drover config example > "+f.file)
	}
	return nil, command.UsageError(err,
		"every key is explained in docs/reference/config.md and in the output of 'drover config example'")
}

// reload is load for a process that runs. What can be read once only, as a pipe that the shell made for the start, is
// an error: who opens it again waits for ever.
func (f *configFlags) reload(args []string) (*config.Config, error) {
	info, err := os.Stat(f.file)
	if err == nil && !info.Mode().IsRegular() && !info.IsDir() {
		return nil, fmt.Errorf("%s is not a regular file (%s): it cannot be reloaded", f.file, info.Mode())
	}
	if err == nil && info.Size() == 0 { // it may be in the middle of being written
		return nil, fmt.Errorf("%s is empty", f.file)
	}
	return f.load(args)
}

func newConfigCommand() *cobra.Command {
	return command.NewGroup("config", "Validate and print a node's configuration",
		newConfigCheckCommand(),
		newConfigShowCommand(),
		newConfigExampleCommand(),
	)
}

// configProblem is an error of a configuration for machines.
type configProblem struct {
	File    string `json:"file,omitempty"`
	Line    int    `json:"line,omitempty"`
	Column  int    `json:"column,omitempty"`
	Source  string `json:"source,omitempty"`
	Key     string `json:"key,omitempty"`
	Message string `json:"message"`
}

func newConfigCheckCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check [FILE]",
		Short: "Validate a configuration",
		Long: `Validate a configuration without starting a node. The command reports every unknown key, wrong type,
out-of-range value and unsupported feature, with its position in the file. It also checks the files
of certificates, tokens, keys and services, and checks each strategy as "drover strategy check"
does. It does not call a service's URL. A data_dir that was copied from another cluster is an error,
and so is an edit that the node of this data_dir would refuse at its next start, such as that of
a type's shards. The exit code is 2 if there are errors.

The following are only warnings:
  - anything that would prevent the node from starting on this machine, such as a port in use or
    a data_dir that belongs to another node
  - an entity kind that only your own program can provide and, in such a file, load.metrics
    without load.url
  - a type that does not set persistence
  - a secret in a world-readable file, including the configuration itself`,
	}
	flags, asJSON := addConfigFlags(cmd), command.JSONFlag(cmd)
	flags.foreign = true
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := flags.load(args)
		var warnings []string
		if err == nil {
			var odd []string
			odd, err = checkNamed(cmd.Context(), c)
			warnings = slices.Concat(c.Warnings(), odd, checkInlineSecrets(flags.file))
		}
		if *asJSON {
			return checkJSON(cmd, warnings, err)
		}
		if err != nil {
			return err
		}
		for _, w := range warnings {
			fmt.Fprintf(cmd.ErrOrStderr(), "drover: warning: %s\n", w)
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(),
			"%s is fine: node %s of cluster %s; types: %s; routers: %s; routees: %s\n", flags.file, c.Name, c.Cluster,
			listed(c.Types, func(t config.Type) string { return t.Name }),
			listed(c.Routers, func(r config.Router) string { return r.Name }),
			listed(c.Routees, func(r config.Routee) string { return r.Path }))
		return err
	}
	return cmd
}

// listed names what there is.
func listed[T any](list []T, name func(T) string) string {
	var names []string
	for _, one := range list {
		names = append(names, name(one))
	}
	return cmp.Or(strings.Join(names, ", "), "none")
}

func checkJSON(cmd *cobra.Command, warnings []string, err error) error {
	out := struct {
		OK       bool            `json:"ok"`
		Errors   []configProblem `json:"errors"`
		Warnings []string        `json:"warnings"`
	}{OK: err == nil, Errors: []configProblem{}, Warnings: []string{}}
	if err == nil {
		out.Warnings = append(out.Warnings, warnings...)
		return command.WriteJSON(cmd.OutOrStdout(), out)
	}
	list, ok := errors.AsType[config.Errors](err)
	if one, single := errors.AsType[*config.Error](err); !ok && single { // the file itself cannot be read
		list = config.Errors{one}
	}
	if refused, ok := errors.AsType[*refusals](err); ok {
		for _, r := range refused.list {
			out.Errors = append(out.Errors, configProblem{Key: r.key, Message: r.text})
		}
	} else if len(list) == 0 { // such as a cache that cannot be written
		return err
	}
	for _, e := range list {
		out.Errors = append(out.Errors, configProblem{File: e.File, Line: e.Line, Column: e.Col, Source: e.Source,
			Key: e.Key, Message: e.Message})
	}
	if err := command.WriteJSON(cmd.OutOrStdout(), out); err != nil {
		return err
	}
	return command.ExitWith(command.ExitUsage)
}

func newConfigShowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show [FILE]",
		Short: "Print the effective configuration without secrets",
		Long: `Print the configuration that a node would run with. Defaults, the file, environment variables and
--set are applied in that order. The output is an equivalent node.toml, except that tokens and
secret keys are omitted.`,
	}
	flags, asJSON := addConfigFlags(cmd), command.JSONFlag(cmd)
	flags.noFiles = true
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := flags.load(args)
		if err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), c.Tree())
		}
		_, err = fmt.Fprint(cmd.OutOrStdout(), c.Show())
		return err
	}
	return cmd
}

func newConfigExampleCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "example",
		Short: "Print a commented node.toml with every key and its default",
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprint(cmd.OutOrStdout(), config.Sample())
			return err
		},
	}
}
