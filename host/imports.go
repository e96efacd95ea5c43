package host

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/droverhq/drover/host/internal/fuel"
	"github.com/droverhq/drover/host/internal/wasmbin"
)

// wayOut is what to do about imports that no strategy can have. Each kind of
// program asks its host for other things, and gets on without in another way.
type wayOut struct {
	imports string // a regular expression over module and name, joined by a dot
	fix     string
	asc     bool // the names are AssemblyScript's, unless the module says that another compiler made it
}

// waysOut are tried in this order.
var waysOut = []wayOut{
	{`^env\.abort$`, "AssemblyScript: --use abort=drover/abort logs the text and ends the call", true},
	{`^env\.seed$`, "AssemblyScript: --use seed=drover/seed, for Math.random", true},
	{`^env\.(Date|performance)\.now$`, "AssemblyScript: --use Date=drover/Clock, which has the input's time", true},
	{
		`^env\.(trace$|console\.)`,
		"AssemblyScript: --use trace=drover/trace,console=drover/console, for the node's log",
		true,
	},
	{
		`^(wbg|__wbindgen_\w+)\.`,
		"wasm-bindgen is for browsers: build with cargo alone, and without js-sys, web-sys and features such as " +
			"getrandom's js", false,
	},
	{
		`^env\.(_?emscripten_|__syscall_|invoke_|_embind_|__cxa_|__asyncjs|[sg]etTempRet0|_abort_js$)|^a\.`,
		"Emscripten is for browsers: build with clang --target=wasm32-wasi -mexec-model=reactor, in C++ with " +
			"-fno-exceptions " +
			"(docs/strategies/c.md)", false,
	},
	{
		`^(gojs|go)\.`,
		"GOOS=js is for browsers: build with GOOS=wasip1 -buildmode=c-shared, with TinyGo -target=wasip1",
		false,
	},
	{
		`^wasi_unstable\.`,
		"this WASI version is older than preview 1: build with a later compiler or C library",
		false,
	},
	{`^wasi\.`, "there are no threads: build for wasm32-wasi or wasip1 without them", false},
	{`^wasi:|^cm32p2`, "this is a later WASI than preview 1: build for wasip1 rather than wasip2", false},
	{
		`^(wasix_|wasi_snapshot_preview1\.)`,
		"WASI preview 1 does not have it: build with wasi-sdk, or for wasip1",
		false,
	},
	{`^env\.memory$`, "export the memory instead: link without --import-memory and --shared-memory", false},
	{
		`^env\.(__indirect_function_table|__stack_pointer|__memory_base|__table_base)$|^GOT\.`,
		"link a whole module: without -shared, --import-table and -fPIC", false,
	},
	{
		`^env\.(mem(set|cpy|move|cmp)|str\w+|[mc]alloc|realloc|free|v?s?n?printf|qsort|abs|pow|sqrt|exp|log|floor|ceil|__\w+[dst]i\d)$`,
		"the linker did not find the C library: build for wasm32-wasi, or for wasm32 with -mbulk-memory -fno-builtin " +
			"(docs/strategies/c.md)", false,
	},
	{`^env\.`, "the linker did not find it: link what defines it, and leave out --allow-undefined", false},
	{``, "remove the import: only drover.log and WASI preview 1 exist (docs/strategies/abi.md)", false},
}

var waysOutImports = func() (out []*regexp.Regexp) {
	for _, w := range waysOut {
		out = append(out, regexp.MustCompile(w.imports))
	}
	return out
}()

// wayOutOf returns which of waysOut is that of an import.
func (a *admission) wayOutOf(name string) int {
	for i, w := range waysOut {
		if waysOutImports[i].MatchString(name) && (!w.asc || a.made == anyToolchain) {
			return i
		}
	}
	return len(waysOut) - 1
}

// mostImports is how many imports of one kind are named.
const mostImports = 4

// imports checks that everything imported is offered, with the host's
// signature.
func (a *admission) imports(as *abi) {
	missing := make([][]string, len(waysOut))
	for _, imp := range a.m.Imports {
		name := clean(imp.Module, maxName) + "." + clean(imp.Name, maxName)
		if fuel.ReservedImport(imp.Module) {
			a.add(RuleReservedName, "import %s: the module name %s is the host's", name, fuel.Namespace)
			continue
		}
		f, ok := hostFuncs[imp.Module][imp.Name]
		if imp.Module == droverModule && imp.Name == importPrice && as != searchABI {
			a.addFixed("remove the import", RuleImport, "import %s exists only for a search", name)
			continue
		}
		if !ok || imp.Kind != wasmbin.KindFunc {
			kind := a.wayOutOf(name)
			missing[kind] = append(missing[kind], fmt.Sprintf("%s (%s)", name, imp.Kind))
			continue
		}
		want := wasmbin.FuncType{Params: valTypes(f.params), Results: valTypes(f.results)}
		if got, ok := a.funcType(imp.Func); !ok || !sameType(got, want) {
			a.add(RuleImportType, "import %s is %s, the host has %s", name, typeText(got), typeText(want))
		}
	}
	for kind, names := range missing {
		fix := waysOut[kind].fix
		switch {
		case len(names) == 0:
		case len(names) == 1:
			a.addFixed(fix, RuleImport, "import %s does not exist", names[0])
		case len(names) <= mostImports:
			a.addFixed(fix, RuleImport, "imports %s do not exist", strings.Join(names, ", "))
		default:
			first := strings.Join(names[:mostImports], ", ")
			a.addFixed(fix, RuleImport, "imports %s and %d more do not exist", first, len(names)-mostImports)
		}
	}
}
