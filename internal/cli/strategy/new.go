package strategy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/cli/command"
	examples "github.com/droverhq/drover/plugins-examples"
)

// newResult is what strategy new prints for machines.
type newResult struct {
	Name    string   `json:"name"`
	Lang    string   `json:"lang"`
	Dir     string   `json:"dir"`
	Files   []string `json:"files"`
	Missing string   `json:"missing"` // what to install before the project can be built; empty: nothing

	title, source string
}

func newStrategyNewCommand() *cobra.Command {
	var names []string
	for _, l := range examples.Languages() {
		names = append(names, l.Name)
	}
	cmd := &cobra.Command{
		Use:   "new NAME --lang " + strings.Join(names, "|"),
		Short: "Create a strategy project from a template",
		Long: `Create a strategy project that builds and passes its tests. The new directory NAME contains the
source code, the Drover files that it depends on, a Makefile and scenario files. The strategy
is a policy: it states what must hold and what to balance, and a library finds the moves. With
--handwritten, it has its own allocation and rebalance instead, as a hash or packing needs.

NAME can be a path, whose last element becomes the strategy's name. An existing directory is never
modified.`,
		Example: "  drover strategy new my-strategy --lang go\n  make -C my-strategy",
		Args:    command.Wants("NAME"),
	}
	command.CompleteArgs(cmd, -1) // a name is new
	lang := cmd.Flags().String("lang", "", "`language`: "+strings.Join(names, ", "))
	if err := cmd.RegisterFlagCompletionFunc("lang",
		cobra.FixedCompletions(names, cobra.ShellCompDirectiveNoFileComp)); err != nil {
		panic(err) // the flag is the one above
	}
	handwritten := cmd.Flags().Bool("handwritten", false, "write allocate and rebalance by hand, instead of a policy")
	asJSON := command.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		at := slices.Index(names, *lang)
		if at < 0 {
			err := fmt.Errorf("--lang %s is not known", *lang)
			if *lang == "" {
				err = errors.New("--lang is missing")
			}
			return command.UsageError(err, "there are "+strings.Join(names, ", ")+
				"; any language that compiles to wasm32 works, but only these have templates")
		}
		language := examples.Languages()[at]
		res := newResult{Name: filepath.Base(args[0]), Lang: *lang, Dir: filepath.Clean(args[0]), title: language.Title,
			source: language.Source}
		if !command.IsProjectName(res.Name) {
			return command.UsageError(fmt.Errorf("%q is not a valid strategy name", res.Name),
				"use lowercase letters, digits and single hyphens, at most 64, starting with a letter: my-strategy")
		}
		project := language.Project
		if *handwritten {
			project = language.HandwrittenProject
		}
		files, err := project(res.Name, thisProgram())
		if err != nil {
			return err
		}
		if err := command.WriteProject(res.Dir, files); err != nil {
			return err
		}
		res.Files = slices.Sorted(maps.Keys(files))
		res.Missing = missing(cmd.Context(), res.Dir)
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), res)
		}
		return res.print(cmd.OutOrStdout())
	}
	return cmd
}

// thisProgram is what a Makefile calls this program: its name where a shell finds it by that, else its path.
func thisProgram() string {
	const name = "drover"
	path, err := os.Executable()
	if err != nil {
		return name
	}
	if found, err := exec.LookPath(name); err == nil {
		a, errA := os.Stat(found)
		b, errB := os.Stat(path)
		if errA == nil && errB == nil && os.SameFile(a, b) {
			return name
		}
	}
	return path
}

// missing says what has to be installed before a project can be built, which its Makefile knows; nothing where all is
// there.
func missing(ctx context.Context, dir string) string {
	if _, err := exec.LookPath("make"); err != nil {
		return "make is needed: apt-get install make"
	}
	out, err := exec.CommandContext(ctx, "make", "--silent", "-C", dir, "compiler").Output()
	if err == nil {
		return ""
	}
	if line, _, _ := strings.Cut(string(out), "\n"); line != "" {
		return line
	}
	return "make compiler: " + err.Error()
}

func (r *newResult) print(w io.Writer) error {
	first := ""
	if r.Missing != "" {
		first = "First: " + r.Missing + "\n\n"
	}
	_, err := fmt.Fprintf(w, `%[1]s: a strategy in %[2]s

%[3]s  make -C %[1]s

tests it and writes %[4]s.wasm. The strategy is in %[5]s;
%[6]s says how to take it to a running cluster.
`, r.Dir, r.title, first, r.Name, filepath.Join(r.Dir, r.source), filepath.Join(r.Dir, "README.md"))
	return err
}
