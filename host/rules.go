package host

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Rule identifies why a module is refused, or what is worth knowing about it.
// Rules are stable: scripts and CI act on them. docs/strategies/sandbox.md lists
// them, and a test holds it against this file.
type Rule string

// The rules, in the order in which they are checked.
const (
	RuleModuleSize Rule = "module-size"
	RuleNotWasm    Rule = "not-wasm"
	RuleMalformed  Rule = "malformed"

	RuleComponent       Rule = "component"
	RuleSIMD            Rule = "feature-simd"
	RuleThreads         Rule = "feature-threads"
	RuleTailCall        Rule = "feature-tail-call"
	RuleExceptions      Rule = "feature-exceptions"
	RuleGC              Rule = "feature-gc"
	RuleMultiMemory     Rule = "feature-multi-memory"
	RuleMemory64        Rule = "feature-memory64"
	RuleTypedFuncRef    Rule = "feature-typed-funcref"
	RuleExtendedConst   Rule = "feature-extended-const"
	RuleCustomPageSizes Rule = "feature-custom-page-sizes"
	RuleWideArithmetic  Rule = "feature-wide-arithmetic"
	RuleStackSwitching  Rule = "feature-stack-switching"
	RuleUnknownOpcode   Rule = "unknown-instruction"

	RuleMemoryLimit   Rule = "memory-limit"
	RuleTableSize     Rule = "table-size"
	RuleTypeCount     Rule = "type-count"
	RuleSignature     Rule = "signature-size"
	RuleFunctionCount Rule = "function-count"
	RuleGlobalCount   Rule = "global-count"
	RuleExportCount   Rule = "export-count"
	RuleSegmentCount  Rule = "segment-count"
	RuleDataSize      Rule = "data-size"
	RuleLocals        Rule = "locals"
	RuleFunctionSize  Rule = "function-size"
	RuleNesting       Rule = "nesting-depth"
	RuleBlocks        Rule = "block-count"
	RuleBrTable       Rule = "br-table-length"
	RuleStack         Rule = "operand-stack"
	RuleCompileCost   Rule = "compile-cost"

	RuleReservedName     Rule = "reserved-name"
	RuleImport           Rule = "import-unknown"
	RuleImportType       Rule = "import-type"
	RuleExportMemory     Rule = "export-memory"
	RuleExportABI        Rule = "export-abi"
	RuleExportBuffer     Rule = "export-buffer"
	RuleExportAllocate   Rule = "export-allocate"
	RuleExportRebalance  Rule = "export-rebalance"
	RuleExportConfigure  Rule = "export-configure"
	RuleExportDescribe   Rule = "export-describe"
	RuleExportGoal       Rule = "export-goal"
	RuleExportTerms      Rule = "export-terms"
	RuleExportInitialize Rule = "export-initialize"
	RuleSearch           Rule = "search-missing"

	RuleInvalid Rule = "invalid"
	RuleCompile Rule = "compile-failed"

	RuleStart      Rule = "start-failed"
	RuleInitialize Rule = "initialize-failed"
	RuleConfigure  Rule = "configure-failed"
	RuleWarmUp     Rule = "warm-up-failed"
	RuleCallFuel   Rule = "fuel-too-low"
	RuleDescribe   Rule = "describe-failed"

	RuleConfigKey     Rule = "config-unknown-key"
	RuleFreshInstance Rule = "fresh-instance"
	RuleCommandModule Rule = "command-module"
)

// Severity says what a finding means for the module.
type Severity string

// The severities.
const (
	SeverityError   Severity = "error"   // the module is refused
	SeverityWarning Severity = "warning" // it runs, but probably not as meant, or slowly
)

// ruleText is what a rule stands for: a line for the manual, and what its
// reader can do about it.
type ruleText struct {
	severity Severity
	means    string
	fix      string
}

var fixInit = fmt.Sprintf("see the error; the start section, _initialize, drover_configure and warm-up share %d M "+
	"units of fuel and %.0f s", DefaultInitFuel/1_000_000, Compiler.initTimeout().Seconds())

const (
	fixFeature = "build for the base feature set: C and C++ -mcpu=mvp, Rust -C target-cpu=mvp, AssemblyScript " +
		"--disable FEATURE; Go and TinyGo need no flag"
	fixSmaller = "build with optimisation (-O2, --release), split large functions, or move constant tables into data"
	fixExport  = "match the ABI: use pluginapi in Go, or follow docs/strategies/abi.md in other languages"
)

var ruleTexts = map[Rule]ruleText{
	RuleModuleSize: {SeverityError, fmt.Sprintf("the module is larger than %d MiB", MaxModuleBytes>>20),
		"strip symbols and debug sections (Go -ldflags='-s -w', wasm-opt --strip)"},
	RuleNotWasm: {SeverityError, "the file has no WebAssembly header",
		"pass the compiled .wasm file; convert the text format with wat2wasm"},
	RuleMalformed: {SeverityError, "the file is corrupt or truncated",
		"rebuild or copy the file again; run wasm-validate for details"},

	RuleComponent: {SeverityError, "the file is a component, not a core module",
		"build a core module (wasm32-unknown-unknown or wasip1 rather than wasip2)"},
	RuleSIMD:            {SeverityError, "uses SIMD", fixFeature},
	RuleThreads:         {SeverityError, "uses threads: atomics, shared memory", fixFeature},
	RuleTailCall:        {SeverityError, "uses tail calls", fixFeature},
	RuleExceptions:      {SeverityError, "uses exception handling", fixFeature},
	RuleGC:              {SeverityError, "uses garbage-collected types", fixFeature},
	RuleMultiMemory:     {SeverityError, "uses more than one memory", fixFeature},
	RuleMemory64:        {SeverityError, "uses 64-bit memory", "build for wasm32"},
	RuleTypedFuncRef:    {SeverityError, "uses typed function references", fixFeature},
	RuleExtendedConst:   {SeverityError, "uses extended constant expressions", fixFeature},
	RuleCustomPageSizes: {SeverityError, "uses a custom memory page size", fixFeature},
	RuleWideArithmetic:  {SeverityError, "uses wide arithmetic", fixFeature},
	RuleStackSwitching:  {SeverityError, "uses stack switching", fixFeature},
	RuleUnknownOpcode: {SeverityError, "contains an unknown instruction",
		"rebuild for an older target"},

	RuleMemoryLimit: {SeverityError, "its initial memory exceeds the limit",
		"lower the initial memory, or raise memory in node.toml and with --memory (at most 64MiB)"},
	RuleTableSize: {SeverityError, fmt.Sprintf("has more than %d tables, or more than %d elements in its initial "+
		"tables or its element segments", maxTables, maxTableSize),
		"reduce the table's initial size to its number of functions"},
	RuleTypeCount: {SeverityError, fmt.Sprintf("declares more than %d types", maxTypes), fixSmaller},
	RuleSignature: {SeverityError, fmt.Sprintf("a function type has more than %d parameters or %d results",
		maxParams, maxResults), "pass a pointer to a structure"},
	RuleFunctionCount: {SeverityError, fmt.Sprintf("has more than %d functions and imports", maxFunctions),
		"link only what is used"},
	RuleGlobalCount: {SeverityError, fmt.Sprintf("declares more than %d globals", maxGlobals), "keep state in memory"},
	RuleExportCount: {SeverityError, fmt.Sprintf("has more than %d exports", maxExports),
		"export only the ABI's functions"},
	RuleSegmentCount: {SeverityError, fmt.Sprintf("has more than %d data and element segments", maxSegments),
		"let the linker merge them"},
	RuleDataSize: {SeverityError, "its data exceeds the memory limit",
		"embed less data, or raise memory in node.toml (at most 64MiB)"},
	RuleLocals: {SeverityError, fmt.Sprintf("a function has more than %d locals, parameters included", maxLocals),
		fixSmaller},
	RuleFunctionSize: {SeverityError, fmt.Sprintf("a function has more than %d instructions, or a weight above "+
		"%d (call_indirect weighs %d; division and truncation %d; call, load and store %d)",
		maxInstructions, maxWeight, weightCallIndirect, weightDivide, weightAccess), fixSmaller},
	RuleNesting: {SeverityError, fmt.Sprintf("blocks nest more than %d deep", maxNesting), fixSmaller},
	RuleBlocks: {SeverityError, fmt.Sprintf("a function has more than %d branches and blocks, including those "+
		"added by metering", maxBlocks), fixSmaller},
	RuleBrTable: {SeverityError, fmt.Sprintf("a br_table has more than %d entries", maxBrTable),
		"use a table in memory"},
	RuleStack: {SeverityError, fmt.Sprintf("a function's stack exceeds %d operands", maxStack),
		"store intermediate results in locals"},
	RuleCompileCost: {SeverityError, fmt.Sprintf("its estimated compile time on a shared server exceeds %.1f s plus "+
		"%.1f s per MiB", compileTimeBase/1e9, compileTimePerKByte*1024/1e9), fixSmaller},

	RuleReservedName: {SeverityError, "uses a name reserved by the host", "rename the import or export"},
	RuleImport: {SeverityError, "has an unsupported import",
		"remove the import: only drover.log and WASI preview 1 are available"},
	RuleImportType:   {SeverityError, "imports a function with the wrong signature", fixExport},
	RuleExportMemory: {SeverityError, "does not export its memory as \"memory\"", fixExport},
	RuleExportABI: {SeverityError,
		"lacks the drover_abi_v1 marker: it is not a strategy, or targets another ABI", fixExport},
	RuleExportBuffer:    {SeverityError, "drover_buffer is missing or has the wrong signature", fixExport},
	RuleExportAllocate:  {SeverityError, "drover_allocate is missing or has the wrong signature", fixExport},
	RuleExportRebalance: {SeverityError, "drover_rebalance is missing or has the wrong signature", fixExport},
	RuleExportConfigure: {SeverityError, "drover_configure has the wrong signature", fixExport},
	RuleExportDescribe:  {SeverityError, "drover_describe has the wrong signature", fixExport},
	RuleExportGoal:      {SeverityError, "drover_goal has the wrong signature", fixExport},
	RuleExportTerms: {SeverityError,
		"drover_terms or drover_price is missing or has the wrong signature", fixExport},
	RuleExportInitialize: {SeverityError, "_initialize has the wrong signature", fixExport},
	RuleSearch: {SeverityError, "is a policy that does not carry exactly one search",
		"run `drover strategy link FILE` after the compiler, as the Makefile of a new project does"},

	RuleInvalid: {SeverityError, "fails WebAssembly validation",
		"run wasm-validate for details; suspect a compiler bug or a hand-edited file"},
	RuleCompile: {SeverityError, fmt.Sprintf("did not compile within %.0f minutes", compileTimeout.Minutes()),
		fixSmaller},

	RuleStart:      {SeverityError, "its start section failed", fixInit},
	RuleInitialize: {SeverityError, "_initialize failed", fixInit},
	RuleConfigure: {SeverityError, "drover_configure failed or rejected the configuration",
		"correct the configuration; `drover strategy describe` lists its keys"},
	RuleCallFuel: {SeverityError, "runs out of fuel when rebalancing a simple two-node cluster",
		"raise the type's fuel; `drover strategy run` shows how much a decision uses"},
	RuleWarmUp: {SeverityError, "failed to rebalance a simple two-node cluster",
		"for a panic, read the log in the error; for a loop, run `drover strategy profile`"},
	RuleDescribe: {SeverityWarning, "drover_describe failed", "return the map specified by the ABI"},

	RuleConfigKey: {SeverityWarning, "its configuration has an undeclared key",
		"correct the key; `drover strategy describe` lists the valid keys"},
	RuleFreshInstance: {SeverityWarning, "changes tables, drops segments or stores references in globals, so " +
		"every call needs a new instance", "for speed, avoid table.set, table.grow, data.drop and elem.drop"},
	RuleCommandModule: {SeverityWarning, "exports _start but no _initialize: its main function will not run",
		"build a library: Go -buildmode=c-shared, C -mexec-model=reactor, Rust crate-type cdylib"},
}

// RuleDoc documents one rule.
type RuleDoc struct {
	Rule       Rule
	Severity   Severity
	Means, Fix string
}

// Rules returns every rule, sorted by its identifier.
func Rules() []RuleDoc {
	out := make([]RuleDoc, 0, len(ruleTexts))
	for r, t := range ruleTexts {
		out = append(out, RuleDoc{r, t.severity, t.means, t.fix})
	}
	slices.SortFunc(out, func(a, b RuleDoc) int { return strings.Compare(string(a.Rule), string(b.Rule)) })
	return out
}

// Finding is one thing that admission has to say about a module.
type Finding struct {
	Rule     Rule     `json:"rule"`
	Severity Severity `json:"severity"`
	Message  string   `json:"message"` // names what it is about
	Fix      string   `json:"fix"`
	// Offset is where in the file, in bytes; nil where there is no one place.
	Offset *int `json:"offset"`
}

// String returns rule and message on one line.
func (f Finding) String() string {
	if f.Offset != nil {
		return fmt.Sprintf("%s at byte %d: %s", f.Rule, *f.Offset, f.Message)
	}
	return fmt.Sprintf("%s: %s", f.Rule, f.Message)
}

func finding(r Rule, format string, args ...any) Finding {
	t := ruleTexts[r]
	return Finding{Rule: r, Severity: t.severity, Message: clean(fmt.Sprintf(format, args...), maxText), Fix: t.fix}
}

func findingAt(offset int, r Rule, format string, args ...any) Finding {
	f := finding(r, format, args...)
	f.Offset = &offset
	return f
}

// refused tells whether any of the findings refuses the module.
func refused(fs []Finding) bool {
	for _, f := range fs {
		if f.Severity == SeverityError {
			return true
		}
	}
	return false
}

// RefusedError is a module that was not admitted. errors.Is finds ErrRefused.
type RefusedError struct {
	Findings []Finding // at least one with SeverityError
	Cause    error     // what the guest ended in, where it ran; may be nil
}

// Error names each finding that refuses the module, and the first fix.
func (e *RefusedError) Error() string {
	var b strings.Builder
	b.WriteString(ErrRefused.Error())
	fix := ""
	for _, f := range e.Findings {
		if f.Severity != SeverityError {
			continue
		}
		b.WriteString(": ")
		b.WriteString(f.String())
		if fix == "" {
			fix = f.Fix
		}
	}
	if fix != "" {
		b.WriteString(" (" + fix + ")")
	}
	return b.String()
}

// Is reports whether target is ErrRefused.
func (e *RefusedError) Is(target error) bool { return target == ErrRefused }

// Unwrap returns the cause.
func (e *RefusedError) Unwrap() error { return e.Cause }

// Rule returns the first rule that refuses the module.
func (e *RefusedError) Rule() Rule {
	for _, f := range e.Findings {
		if f.Severity == SeverityError {
			return f.Rule
		}
	}
	return ""
}

// RuleOf returns the rule of a refusal; empty for other errors.
func RuleOf(err error) Rule {
	var r *RefusedError
	if errors.As(err, &r) {
		return r.Rule()
	}
	return ""
}
