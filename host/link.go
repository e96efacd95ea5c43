package host

import (
	"context"
	"errors"
	"slices"

	"github.com/droverhq/drover/host/internal/wasmbin"
)

// searchSection is the custom section in which a policy's file carries its search, which is a module too.
const searchSection = "drover.search"

// NeedsSearch reports whether a module only evaluates a policy's terms, and leaves the decisions to a search.
func NeedsSearch(wasm []byte) bool { return needsSearch(wasmbin.OutlineOf(wasm)) }

// needsSearch goes by drover_price as well, because a policy in AssemblyScript exports the functions of a strategy
// that it does not implement.
func needsSearch(o wasmbin.Outline) bool {
	exports := func(name string) bool { return slices.Contains(o.Exports, name) }
	return exports(exportTerms) && (exports(exportPrice) || !exports(exportRebalance))
}

// HasSearch reports whether a module carries a search.
func HasSearch(wasm []byte) bool { return len(wasmbin.CustomSections(wasm, searchSection)) > 0 }

// Link returns a copy of a module that carries this search instead of any other.
func Link(wasm, search []byte) []byte { return wasmbin.SetCustomSection(wasm, searchSection, search) }

// compileLinked compiles a policy and its search. The search's code is kept under the search's own digest, so all
// policies that carry it share that code, and an edited one compiles only its terms.
func (r *Runtime) compileLinked(ctx context.Context, wasm []byte, searches [][]byte, l Limits) (*Module, error) {
	if len(searches) > 1 {
		f := finding(RuleSearch, "%d sections named %s: want one", len(searches), searchSection)
		return nil, &RefusedError{Findings: []Finding{f}}
	}
	m, err := r.compileAs(ctx, wasm, l, policyABI)
	if err != nil {
		return nil, err
	}
	m.search, err = r.compileAs(ctx, searches[0], l, searchABI)
	if err != nil {
		return nil, errors.Join(refusalOfSearch(err), m.Close(context.WithoutCancel(ctx)))
	}
	return m, nil
}

// refusalOfSearch makes the findings of a refusal say that they are about the search.
func refusalOfSearch(err error) error {
	refused, ok := errors.AsType[*RefusedError](err)
	if !ok {
		return err
	}
	findings := slices.Clone(refused.Findings) // all who waited for the compilation have the same
	for i := range findings {
		f := &findings[i]
		f.Message, f.Offset = "the search: "+f.Message, nil
		switch f.Rule {
		case RuleMemoryLimit, RuleDataSize:
			f.Fix = "raise the type's memory in node.toml: the search needs at least 4MiB"
		case RuleCallFuel:
		default:
			f.Fix = ruleTexts[RuleSearch].fix
		}
	}
	return &RefusedError{Findings: findings, Cause: refused.Cause}
}
