package archtest

import (
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// implementationNotice marks a package that must lie outside of internal/, because it embeds files from there.
const implementationNotice = "This package is part of Drover's implementation and is not meant to be imported."

// Each package that can be imported is either in the root package's overview or marked as implementation.
func TestPublicPackagesAreListedOrMarked(t *testing.T) {
	files, err := Files(root)
	require.NoError(t, err)
	docs := map[string]string{}
	for _, f := range files {
		if f.Test || slices.Contains(strings.Split(f.Package, "/"), "internal") {
			continue
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, f.Path), nil,
			parser.PackageClauseOnly|parser.ParseComments)
		require.NoError(t, err)
		if parsed.Name.Name != "main" {
			docs[f.Package] += strings.ReplaceAll(parsed.Doc.Text(), "\n", " ")
		}
	}
	overview := docs["."]
	delete(docs, ".")
	require.Contains(t, docs, "node")
	for pkg, doc := range docs {
		listed := strings.Contains(overview, "[github.com/droverhq/drover/"+pkg+"]")
		assert.NotEqual(t, listed, strings.Contains(doc, implementationNotice),
			"%s must be either listed in doc.go or marked with %q; new implementation belongs in internal/",
			pkg, implementationNotice)
	}
}
