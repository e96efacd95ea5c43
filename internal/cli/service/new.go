package service

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/sdk"
)

// newResult is the JSON of service new.
type newResult struct {
	Name  string   `json:"name"`
	Lang  string   `json:"lang"`
	Dir   string   `json:"dir"`
	Files []string `json:"files"`
}

func newNewCommand() *cobra.Command {
	var names []string
	for _, l := range sdk.Languages() {
		names = append(names, l.Name)
	}
	cmd := &cobra.Command{
		Use:   "new NAME --lang " + strings.Join(names, "|"),
		Short: "Create a service project from a template",
		Long: `Create a project with a shopping cart that passes its tests. The new directory NAME contains the
source code, a copy of the Drover library, scenario files, and a node.toml for "drover dev".

NAME can be a path, whose last element becomes the name of the service and of its entity type. An
existing directory is never modified.`,
		Example: "  drover service new cart --lang typescript",
		Args:    command.Wants("NAME"),
	}
	command.CompleteArgs(cmd, -1)
	lang, asJSON := cmd.Flags().String("lang", "", "`language`: "+strings.Join(names, ", ")), command.JSONFlag(cmd)
	page := cmd.Flags().Bool("page", false, "add a web page and its gateway (TypeScript only)")
	if err := cmd.RegisterFlagCompletionFunc("lang",
		cobra.FixedCompletions(names, cobra.ShellCompDirectiveNoFileComp)); err != nil {
		panic(err) // the flag is the one above
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		at, choose := slices.Index(names, *lang), "choose one of "+strings.Join(names, ", ")
		res := newResult{Name: filepath.Base(args[0]), Lang: *lang, Dir: filepath.Clean(args[0])}
		switch {
		case *lang == "":
			return command.UsageError(errors.New("--lang is missing"), choose)
		case at < 0:
			return command.UsageError(fmt.Errorf("--lang %q is not known", *lang), choose)
		case *page && *lang != "typescript":
			return command.UsageError(errors.New("--page needs --lang typescript"), "omit it in other languages")
		case !command.IsProjectName(res.Name):
			return command.UsageError(fmt.Errorf("%q is not a valid service name", res.Name),
				"use lowercase letters, digits and single hyphens, at most 64, starting with a letter: my-cart")
		case res.Name == "drover" || res.Name == "drover-service":
			return command.UsageError(fmt.Errorf("%q is the name of the library", res.Name), "choose another name")
		}
		language := sdk.Languages()[at]
		files, err := language.Project(res.Name)
		if err == nil && *page {
			err = sdk.AddPage(files, res.Name)
		}
		if err == nil {
			err = command.WriteProject(res.Dir, files)
		}
		if err != nil {
			return err
		}
		res.Files = slices.Sorted(maps.Keys(files))
		return printResult(cmd, *asJSON, res, nextSteps(res, language), true)
	}
	return cmd
}

func nextSteps(r newResult, l sdk.Language) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: a service in %s, whose code is in %s\n\nIn that directory:\n\n", r.Dir, l.Title, l.Source)
	step := func(line, remark string) { fmt.Fprintf(&b, "  %-46s # %s\n", line, remark) }
	if l.Build != "" {
		step(l.Build, "build")
	}
	if l.Start == "" {
		step("drover service test "+l.Module(r.Name), "play scenarios/")
	} else {
		step("drover service test '"+execPrefix+l.Start+"'", "play scenarios/")
	}
	step("drover dev", "run it on a node, and deploy each edit")
	fmt.Fprintf(&b, "\nThen send a command:\n\n  drover entity ask %s ada '%s'\n", r.Name,
		`{"add":{"item":"tea","count":2}}`)
	return b.String()
}
