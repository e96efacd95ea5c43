package strategy

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/simulator/sample"
	"github.com/droverhq/drover/internal/simulator/search"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/strategies"
)

// maxHistories limits --histories to a search of some hours.
const maxHistories = 100_000

// searchFlags are those of the search in strategy test.
type searchFlags struct {
	search.Options
	strict bool
	allow  []string
	save   string
	native *lab.Strategy // is searched in place of the module, if it is not nil
}

// searchFinding is a result of the search, and where its scenario is.
type searchFinding struct {
	*search.Result
	File string `json:"file,omitempty"`
}

func (f *searchFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.BoolVar(&f.strict, "strict", false, "fail if the search has a finding")
	flags.StringSliceVar(&f.allow, "allow", nil, "`findings` that are intended, such as unused-node")
	flags.Uint64Var(&f.Seed, "seed", 1, "seed of the first history; the others have the following ones")
	flags.IntVar(&f.Histories, "histories", search.DefaultHistories, "histories that the search plays; 0 skips it")
	flags.IntVar(&f.MaxShards, "max-shards", search.DefaultMaxShards, "most shards that the strategy must handle")
	flags.IntVar(&f.MaxNodes, "max-nodes", search.DefaultMaxNodes, "most nodes that the strategy must handle")
	flags.StringVar(&f.save, "save", "", "`directory` for the scenarios of findings (default: findings next to FILE)")
}

// given reports whether any flag asks for the search.
func (f *searchFlags) given(cmd *cobra.Command) bool {
	names := []string{"allow", "seed", "histories", "max-shards", "max-nodes", "save"}
	return f.strict || slices.ContainsFunc(names, cmd.Flags().Changed)
}

// check completes the options for a module.
func (f *searchFlags) check(cmd *cobra.Command, name string, wasm []byte) error {
	usage := command.UsageOf(cmd)
	switch {
	case f.Histories < 0 || f.Histories > maxHistories:
		return usage("--histories %d: between 0 and %d", f.Histories, maxHistories)
	case f.MaxShards < 1 || f.MaxShards > sharding.MaxShards:
		return usage("--max-shards %d: between 1 and %d", f.MaxShards, sharding.MaxShards)
	case f.MaxNodes < search.DefaultMaxNodes || f.MaxNodes > sample.MaxNodes:
		return usage("--max-nodes %d: between %d and %d", f.MaxNodes, search.DefaultMaxNodes, sample.MaxNodes)
	}
	builtin, _ := strategies.NameOf(host.DigestOf(wasm))
	current, _, _ := strategies.Builtin(builtin)
	if (builtin == "hash" || builtin == "rendezvous") && !bytes.Equal(wasm, current) {
		native, _ := strategies.Native(builtin) // the modules of earlier releases decide alike, but state no goal
		f.native = lab.Native(name, native)
	}
	for _, text := range f.allow {
		allowed, err := finding.Parse(strings.TrimSpace(text))
		if err != nil {
			return usage("--allow: %w", err)
		}
		f.Allow = append(f.Allow, allowed)
	}
	if !cmd.Flags().Changed("save") && !strings.HasPrefix(name, builtinPrefix) {
		f.save = filepath.Join(filepath.Dir(name), "findings")
	}
	return nil
}

// search plays generated histories, and saves a scenario for each finding.
func (r *testResult) search(cmd *cobra.Command, s *lab.Strategy, f *searchFlags) error {
	f.OnGoal = func(summary string) { r.Goal = summary }
	results, err := search.Run(cmd.Context(), cmp.Or(f.native, s), f.Options)
	if err == nil {
		r.Size = new(search.Size)
		*r.Size, err = search.FindSize(cmd.Context(), s, f.Options)
	}
	if errors.Is(err, search.ErrNoConfig) && len(r.Faults) > 0 { // they say why
		return nil
	}
	if err != nil && !f.strict && cmd.Context().Err() == nil { // without --strict, the search decides no exit code
		fmt.Fprintf(cmd.ErrOrStderr(), "drover: warning: the search did not finish: %s\n", printable(err.Error()))
		return nil
	}
	r.Findings, r.strict = []searchFinding{}, f.strict
	always, sometimes := f.Allowed()
	if len(always) > 0 {
		r.allowed = append(r.allowed, strings.Join(always, ", ")+" in all histories")
	}
	if len(sometimes) > 0 {
		r.allowed = append(r.allowed, strings.Join(sometimes, ", ")+" with some configs")
	}
	for _, result := range results {
		file, err := f.saveScenario(result)
		if err != nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "drover: warning: %s: name another directory with --save\n",
				printable(err.Error()))
		}
		r.Findings = append(r.Findings, searchFinding{result, file})
		if f.strict && !result.Advisory {
			r.Failed++
		}
	}
	return err
}

// saveScenario names the file after its content, so it never replaces another finding or a user's edits.
func (f *searchFlags) saveScenario(r *search.Result) (string, error) {
	if f.save == "" {
		return "", nil
	}
	sum := sha256.Sum256([]byte(r.Scenario))
	file := filepath.Join(f.save, fmt.Sprintf("%s-%x.toml", r.Name, sum[:3]))
	_, err := os.Stat(file)
	if err != nil {
		err = cmp.Or(os.MkdirAll(f.save, 0o755), os.WriteFile(file, []byte(r.Scenario), 0o644))
	}
	if err != nil {
		return "", err
	}
	return file, nil
}

// pathArgument returns a path that a shell can use in any directory, because make -C runs the test in another one.
func pathArgument(path string) string {
	absolute, err := filepath.Abs(path)
	if err == nil && !strings.HasPrefix(path, builtinPrefix) {
		path = absolute
	}
	if strings.ContainsAny(path, " \t'\"$&;()<>|*?[]{}!`") {
		return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
	}
	return path
}

func (r *testResult) printFindings(b *strings.Builder) {
	for line := range strings.Lines(r.Goal) {
		fmt.Fprintln(b, printable(strings.TrimSuffix(line, "\n")))
	}
	if r.Size != nil {
		fmt.Fprintln(b, r.Size)
	}
	if len(r.allowed) > 0 {
		fmt.Fprintf(b, "The search allows %s.\n", strings.Join(r.allowed, "; "))
	}
	var allowable *search.Result
	for _, f := range r.Findings {
		if f.Name != finding.FailedCall && f.Name != finding.NeverSettles && (allowable == nil || !f.Advisory) {
			allowable = f.Result
		}
		label := "WARN"
		if r.strict && !f.Advisory {
			label = "FAIL"
		}
		fmt.Fprintf(b, "%s  %s\n", label, f.Result)
		if f.Advisory && f.OfPolicy {
			b.WriteString("      note:     this only warns, even with --strict, because Drover chose the moves\n")
		} else if f.Advisory {
			b.WriteString("      note:     this only warns, even with --strict, because the strategy states no goal\n")
		}
		if f.File != "" {
			fmt.Fprintf(b, "      replay:   drover strategy simulate %s %s\n", pathArgument(r.Strategy),
				pathArgument(f.File))
		}
		b.WriteByte('\n')
	}
	ofPolicy := len(r.Findings) > 0 && r.Findings[0].OfPolicy
	if ofPolicy {
		b.WriteString("Drover's search decides for a policy. If the terms are right for this history, report the " +
			"finding with its scenario.\n")
	} else if allowable != nil {
		b.WriteString("If the placement is intended, say so in the strategy's goal: see docs/strategies/goals.md.\n")
	}
	if allowable != nil {
		which := "without a config"
		if allowable.HasConfig {
			which = "with the same config"
		}
		fmt.Fprintf(b, "To switch the check off, write allow.%s = \"REASON\" in a scenario %s, or pass --allow.\n",
			allowable.Name, which)
	}
	if len(r.Findings) > 0 {
		b.WriteString("See https://github.com/droverhq/drover/blob/main/docs/strategies/search.md\n\n")
		if !r.strict {
			fmt.Fprintf(b, "%s from the search; --strict makes warnings fail\n",
				command.Counted(len(r.Findings), "warning"))
		}
	} else if r.Findings != nil && r.verbose {
		b.WriteString("ok    search\n")
	}
}
