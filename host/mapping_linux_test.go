package host

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
)

// sampleMapping maps an image of 64 pages, of which every other one is empty, into a memory of twice that size.
func sampleMapping(t *testing.T) (*mapping, *image) {
	t.Helper()
	pages := [][]byte{bytes.Repeat([]byte{7}, imagePage), zeroPage[:]}
	img := &image{bytes: 64 * imagePage, pages: slices.Repeat(pages, 32)}
	m, err := mapImage(img, 2*int(img.bytes))
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	}
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, m.close()) })
	return m, img
}

// A page is pristine until it is written, whether it was read before or not.
func TestMappingKnowsWhatWasWritten(t *testing.T) {
	m, img := sampleMapping(t)
	want := append(slices.Concat(img.pages...), make([]byte, img.bytes)...)
	written := []int{0} // by mapImage
	for _, page := range []int{33, 40, 41, 63} {
		last := (page+1)*imagePage - 1
		m.bytes[last], want[last] = 1, 1
		written = append(written, page)

		require.True(t, m.survey())
		for i := range img.pages {
			require.Equal(t, !slices.Contains(written, i), m.pristine(i), "page %d", i)
		}
		require.True(t, bytes.Equal(want, m.bytes))
	}

	binary.NativeEndian.PutUint64(m.entries, pageSwapped)
	require.False(t, m.pristine(0), "a page that is swapped out has been written")
}

// An instance that stays moves to a mapping. Its calls go on starting from the same bits, wherever the last one wrote.
func TestSettledInstancesStartFromTheSameBits(t *testing.T) {
	sampleMapping(t)
	for _, e := range []Engine{Compiler, Interpreter} {
		rt, err := NewRuntime(t.Context(), Options{Engine: e})
		require.NoError(t, err)
		for _, name := range []string{"scribble", "last-byte", "grown-memory"} {
			wasm, err := os.ReadFile("testdata/leak/" + name + ".wasm")
			require.NoError(t, err)
			s, err := rt.Load(t.Context(), wasm, Limits{MemoryPages: 16, Budget: time.Minute}, nil)
			require.NoError(t, err)
			in, img := s.wasm.pool.idle[0], s.wasm.image
			require.True(t, in.restore(img))
			want := in.hash()

			in.settle(img) // by itself it would not: the image is too small
			require.NotNil(t, in.memory.mapped)
			for range 2 {
				res := s.Call(t.Context(), pluginapi.OpAllocate, bitsSnapshot(), []uint32{0}, 0)
				require.NoError(t, res.Err)
				require.Equal(t, []int{0}, res.Homes.Nodes, name)
				require.NotEqual(t, want, in.hash(), name)
				require.True(t, in.restore(img))
				require.Equal(t, want, in.hash(), name)
			}

			require.NoError(t, s.Close(t.Context()))
			require.Len(t, s.wasm.memory.free, 1, "the first memory is handed on, and the mapping is not")
		}
		require.NoError(t, rt.Close(t.Context()))
	}
}
