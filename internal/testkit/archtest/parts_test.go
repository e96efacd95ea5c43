package archtest

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// mutualImports has the only parts that import each other, and why.
var mutualImports = map[string]string{
	". internal/base":               "base/gosource reads the source that the root package embeds",
	"host internal/simulator":       "the harness runs the simulator, whose search uses lab and scenario",
	"internal/api internal/service": "service/deploy uses the types of api/spec",
	"internal/worker worker":        "drover worker run is built on the library, and that on worker/holder",
}

// partOf returns a package's directory at the top of the module, or directly under internal.
func partOf(pkg string) string {
	elements := strings.Split(pkg, "/")
	if elements[0] == "internal" {
		return "internal/" + elements[1]
	}
	return elements[0]
}

func TestNoTwoPartsImportEachOther(t *testing.T) {
	files, err := Files(root)
	require.NoError(t, err)
	imports := map[[2]string]string{} // from and to, with an example
	for _, f := range files {
		for _, imported := range f.Imports {
			pkg, own := strings.CutPrefix(imported, Module+"/")
			if imported == Module {
				pkg, own = ".", true
			}
			if own && !f.Test {
				imports[[2]string{partOf(f.Package), partOf(pkg)}] = f.Path + " imports " + pkg
			}
		}
	}
	mutual := map[string]string{}
	for pair, example := range imports {
		back := imports[[2]string{pair[1], pair[0]}]
		if pair[0] < pair[1] && back != "" {
			mutual[pair[0]+" "+pair[1]] = example + ", and " + back
		}
	}
	assert.Equal(t, slices.Sorted(maps.Keys(mutualImports)), slices.Sorted(maps.Keys(mutual)), mutual)
}
