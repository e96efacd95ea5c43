package strategy

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/wasmstrip"
	"github.com/droverhq/drover/internal/cli/command"
	examples "github.com/droverhq/drover/plugins-examples"
)

// linkResult is what strategy link prints for machines.
type linkResult struct {
	File   string      `json:"file"`
	Digest host.Digest `json:"digest"`
	Linked bool        `json:"linked"` // false for a module that decides by itself
}

func newStrategyLinkCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "link FILE",
		Short: "Add the search to a policy in C, C++, Rust or AssemblyScript",
		Long: `A policy in these languages only evaluates its terms. This command adds this release's search, which
decides for it, to the module in FILE. It replaces a search that is already there, and leaves any other
strategy unchanged.

The Makefile of a project from "drover strategy new" runs it. Sign the module afterwards, because its
digest covers the search.`,
		Example: "  drover strategy link build/my-strategy.wasm",
		Args:    cobra.ExactArgs(1),
		ValidArgsFunction: cobra.FixedCompletions([]cobra.Completion{"wasm"},
			cobra.ShellCompDirectiveFilterFileExt),
	}
	asJSON := command.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		res, err := link(args[0])
		if err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), res)
		}
		outcome := "needs no search"
		if res.Linked {
			outcome = "added the search"
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: %s\n", res.File, outcome)
		return err
	}
	return cmd
}

func link(path string) (linkResult, error) {
	wasm, err := readModule(path)
	if err != nil {
		return linkResult{}, err
	}
	if !bytes.HasPrefix(wasm, []byte("\x00asm")) {
		return linkResult{}, command.WithHint(errors.New(path+" is not a WebAssembly module"),
			"name the .wasm file that the compiler wrote")
	}
	if !host.NeedsSearch(wasm) {
		return linkResult{File: path, Digest: host.DigestOf(wasm)}, nil
	}
	wasm = wasmstrip.Fit(host.Link(wasm, examples.Search()), host.MaxModuleBytes)
	err = datadir.WriteFile(path, wasm)
	if err == nil {
		err = os.Chmod(path, 0o644) // the node may run as somebody else
	}
	if err != nil {
		return linkResult{}, command.WithHint(err, "check that the file's directory is writable")
	}
	return linkResult{File: path, Digest: host.DigestOf(wasm), Linked: true}, nil
}
