package host

import (
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/host/internal/wasmbin"
)

// abi is what admission requires of one kind of module. All other rules are the same for every kind.
type abi struct {
	exports  []contractExport
	maxBytes int
}

const (
	exportServiceABI = "drover_service_v1"
	exportCall       = "drover_call"
	exportResume     = "drover_resume"

	// maxServiceBytes leaves room for Go, whose smallest service has 6 MB.
	maxServiceBytes = 16 << 20
)

var (
	strategyABI = &abi{exports: contractExports, maxBytes: MaxModuleBytes}
	// policyABI is that of a module that carries a search, and searchABI that of the search.
	policyABI = &abi{maxBytes: MaxModuleBytes, exports: []contractExport{
		{exportABI, RuleExportABI, false, typeVoid},
		{exportBuffer, RuleExportBuffer, false, typeBuffer},
		{exportTerms, RuleExportTerms, false, typeOp},
		{exportPrice, RuleExportTerms, false, typeOp},
		{exportConfigure, RuleExportConfigure, true, typeOp},
		{exportDescribe, RuleExportDescribe, true, typeDescribe},
		{exportInitialize, RuleExportInitialize, true, typeVoid},
	}}
	searchABI = &abi{maxBytes: MaxModuleBytes, exports: []contractExport{
		{exportABI, RuleExportABI, false, typeVoid},
		{exportBuffer, RuleExportBuffer, false, typeBuffer},
		{exportTermsBuffer, RuleExportBuffer, false, typeBuffer},
		{exportAllocate, RuleExportAllocate, false, typeOp},
		{exportRebalance, RuleExportRebalance, false, typeOp},
		{exportGoal, RuleExportGoal, false, typeOp},
		{exportConfigure, RuleExportConfigure, true, typeOp},
		{exportInitialize, RuleExportInitialize, true, typeVoid},
	}}
	serviceABI = &abi{maxBytes: maxServiceBytes, exports: []contractExport{
		{exportServiceABI, RuleExportABI, false, typeVoid},
		{exportBuffer, RuleExportBuffer, false, typeBuffer},
		{exportCall, RuleExportABI, false, typeOp},
		{exportResume, RuleExportABI, true, wasmbin.FuncType{Results: []wasmbin.ValType{wasmbin.I64}}},
		{exportInitialize, RuleExportInitialize, true, typeVoid},
	}}
)

func (a *abi) has(export string) bool {
	return slices.ContainsFunc(a.exports, func(c contractExport) bool { return c.name == export })
}

// mismatch says why a module is not of this kind at all. It is empty if the module may be.
func (a *abi) mismatch(o wasmbin.Outline) string {
	related := slices.ContainsFunc(o.Exports, func(name string) bool { return strings.HasPrefix(name, "drover_") })
	service, strategy := slices.Contains(o.Exports, exportServiceABI), slices.Contains(o.Exports, exportABI)
	switch {
	case !o.Complete:
		return ""
	case a != serviceABI && !related:
		return "this module is not a strategy: it exports no function of the strategy ABI"
	case a != serviceABI && service && !strategy:
		return "this module is a service, not a strategy"
	case a == serviceABI && !related:
		return "this module is not a service: it does not export " + exportServiceABI
	case a == serviceABI && strategy && !service:
		return "this module is a strategy, not a service"
	}
	return ""
}

// advise replaces the fix of a finding where that of a strategy would mislead.
func (a *abi) advise(f Finding) Finding {
	if a != serviceABI {
		return f
	}
	switch {
	case strings.HasPrefix(string(f.Rule), "export-") && f.Rule != RuleExportCount, f.Rule == RuleImportType:
		f.Fix = "build it with a service library (Go: call service.Register in an init function), or follow " +
			"docs/services/modules.md"
	case f.Rule == RuleImport && strings.HasPrefix(f.Fix, "AssemblyScript:"):
		f.Fix = "AssemblyScript: build with the options in docs/services/assemblyscript.md, and take the time " +
			"from the turn"
	case f.Rule == RuleStart, f.Rule == RuleInitialize, f.Rule == RuleWarmUp:
		f.Fix = fmt.Sprintf("see the error; the start section, _initialize and the first describe share %d M units "+
			"of fuel", DefaultInitFuel/1_000_000)
	case f.Rule == RuleCallFuel:
		f.Fix = "raise fuel under [type.service] in node.toml"
	case f.Rule == RuleMemoryLimit, f.Rule == RuleDataSize:
		f.Fix = "lower the initial memory, or raise memory under [type.service] in node.toml (at most 64MiB)"
	}
	return f
}
