// Package command is the framework that all drover commands share: argument rules, common flags, shell completion,
// output and exit codes. It defines no commands of its own.
package command

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
)

// Execute runs one command line against root and returns the exit code of the process. Output goes to stdout, errors
// and hints to stderr.
func Execute(root *cobra.Command, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	stdout, stderr = EscapeOnTerminal(stdout), EscapeOnTerminal(stderr)
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	root.SilenceErrors = true
	root.SilenceUsage = true
	root.InitDefaultCompletionCmd(args...)
	root.InitDefaultHelpCmd()
	strictDefaults(root)

	// Whatever fails before a command's own code runs is a mistake in the command line: flags, arguments, names.
	started := false
	prepare(root, &started)

	cmd, err := root.ExecuteC()
	if err == nil {
		return ExitOK
	}
	if !started {
		err = asUsage(err, cmd)
	}
	return report(stderr, err)
}

// strictDefaults makes the commands that cobra brings refuse what they do not know: by themselves they print a help
// and succeed.
func strictDefaults(root *cobra.Command) {
	for _, cmd := range root.Commands() {
		switch cmd.Name() {
		case "completion":
			cmd.Args, cmd.RunE = cobra.ArbitraryArgs, runGroup
		case "help":
			cmd.RunE = func(cmd *cobra.Command, args []string) error {
				target, rest, err := root.Find(args)
				if err == nil && len(rest) > 0 && target.HasSubCommands() {
					err = unknownCommand(target, rest[0])
				}
				if err != nil {
					return err
				}
				return target.Help()
			}
		}
	}
}

// prepare walks the tree once: a command that names no argument rule takes none, ~ is expanded in paths, and
// entering a command's code is noted.
func prepare(cmd *cobra.Command, started *bool) {
	if inner := cmd.RunE; inner != nil {
		cmd.RunE = func(c *cobra.Command, args []string) error {
			if err := expandHomes(c, args); err != nil {
				return err
			}
			*started = true
			return inner(c, args)
		}
	}
	if cmd.Args == nil && !cmd.HasSubCommands() {
		cmd.Args = cobra.NoArgs
	}
	for _, sub := range cmd.Commands() {
		if sub.Name() != "help" && !strings.HasPrefix(sub.Name(), "__") {
			prepare(sub, started)
		}
	}
}

// NewGroup makes a command that only holds others. Called without one it prints its help; an unknown one is a usage
// error with suggestions.
func NewGroup(use, short string, subs ...*cobra.Command) *cobra.Command {
	group := &cobra.Command{
		Use:   use,
		Short: short,
		Args:  cobra.ArbitraryArgs,
		RunE:  runGroup,

		SuggestionsMinimumDistance: 2,
	}
	group.AddCommand(subs...)
	return group
}

// Section is a heading in the help of a group, with the commands that serve one task.
type Section struct {
	title    string
	commands []*cobra.Command
}

// NewSection returns a section whose title names the task.
func NewSection(title string, commands ...*cobra.Command) Section {
	return Section{title: title, commands: commands}
}

// NewSectionedGroup is NewGroup for many commands. Its help lists the sections in the given order, so put the everyday
// ones first.
func NewSectionedGroup(use, short string, sections ...Section) *cobra.Command {
	group := NewGroup(use, short)
	for _, section := range sections {
		group.AddGroup(&cobra.Group{ID: section.title, Title: section.title + ":"})
		for _, cmd := range section.commands {
			cmd.GroupID = section.title
			group.AddCommand(cmd)
		}
	}
	return group
}

func runGroup(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return cmd.Help()
	}
	return unknownCommand(cmd, args[0])
}

func unknownCommand(group *cobra.Command, name string) error {
	hint := fmt.Sprintf("run '%s --help' for a list of commands", group.CommandPath())
	if near := group.SuggestionsFor(name); len(near) > 0 {
		hint = "did you mean " + group.CommandPath() + " " + strings.Join(near, ", or ") + "?"
	}
	return UsageError(fmt.Errorf("unknown command %q for %q", name, group.CommandPath()), hint)
}
