//go:build unix

package node

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

func TestImportRejectsTheMissingEndOfAnExport(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDesk(t).open("a")
		r := spec.ImportRequest{Type: "ticket"}
		require.Equal(t, [5]int{5, 0, 0, 0, 0}, d.load(r, numberedLines(0, 5)))
		whole := string(d.export(spec.ExportRequest{Type: "ticket"}))
		assert.Equal(t, [5]int{0, 0, 5, 0, 0}, d.load(r, whole))
		lines := slices.Collect(strings.Lines(whole))
		for n := 1; n < len(lines); n++ {
			assert.Equal(t, [5]int{0, 0, n, 0, 1}, d.load(r, strings.Join(lines[:n], "")))
		}
	})
}
