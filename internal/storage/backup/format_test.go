package backup

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"hash/crc32"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

var (
	someHead  = Head{ID: sharding.Incarnation{7}, Began: 1000, Types: []Type{{Name: "cart", Shards: 2}}}
	somePages = []Page{
		{Type: "cart", Epoch: 9, Rows: []Row{{Key: []byte("due"), Value: []byte{}}}},
		{Type: "cart", Shard: 1, Last: true},
		{Type: "cart", Epoch: 9, Rows: []Row{{Entity: "\xff", Key: []byte("s"), Value: []byte("1")}}, Last: true},
	}
)

func encode(t testing.TB, h Head, pages ...Page) []byte {
	return encodeAs(t, formatCompressed, h, pages...)
}

func encodeAs(t testing.TB, format byte, h Head, pages ...Page) []byte {
	var b bytes.Buffer
	w, err := newWriter(&b, h, format)
	require.NoError(t, err)
	for _, p := range pages {
		require.NoError(t, w.Add(p))
	}
	require.NoError(t, w.End())
	return b.Bytes()
}

func decode(b []byte) (s Summary, pages []Page, err error) {
	r, err := NewReader(bytes.NewReader(b))
	if err != nil {
		return s, nil, err
	}
	err = r.Each(func(p Page) error {
		pages = append(pages, p)
		return nil
	})
	return r.Summary, pages, err
}

// The file is never made anew: people keep backups for years.
func TestFormatOneIsRead(t *testing.T) {
	kept, err := os.ReadFile("testdata/format-1.backup")
	require.NoError(t, err)
	sum, pages, err := decode(kept)
	require.NoError(t, err)
	assert.Equal(t, Summary{Head: someHead, Shards: 2, Whole: 2, Rows: 2, Bytes: uint64(len(kept)), Epoch: 9}, sum)
	assert.Equal(t, somePages, pages)
	assert.Equal(t, kept, encodeAs(t, formatPlain, someHead, somePages...))
}

// Commit e9a7720 wrote the file, from a cluster with pending Sends, effects and alarms.
func TestReleasedBackupIsRead(t *testing.T) {
	kept, err := os.ReadFile("testdata/e9a7720.backup")
	require.NoError(t, err)
	sum, pages, err := decode(kept)
	require.NoError(t, err)
	assert.Len(t, sum.Types, 4)
	assert.False(t, sum.Consistent)

	compressed := encode(t, sum.Head, pages...)
	assert.Less(t, len(compressed), len(kept))
	_, again, err := decode(compressed)
	require.NoError(t, err)
	assert.Equal(t, pages, again)
}

func TestRandomRowOfTheLargestSize(t *testing.T) {
	row := Row{Entity: "x", Key: []byte("s"), Value: make([]byte, journal.MaxRecord-2)}
	rand.Read(row.Value)
	_, pages, err := decode(encode(t, someHead, Page{Type: "cart", Rows: []Row{row}, Last: true}, somePages[1]))
	require.NoError(t, err)
	assert.True(t, bytes.Equal(row.Value, pages[0].Rows[0].Value))
}

func TestEachCutAndEachWrongBitIsFound(t *testing.T) {
	whole := encode(t, someHead, somePages...)
	for i := range whole {
		_, _, err := decode(whole[:i])
		require.ErrorContains(t, err, "cut off")
		for bit := range 8 {
			b := bytes.Clone(whole)
			b[i] ^= 1 << bit
			_, _, err := decode(b)
			require.Error(t, err, "bit %d of byte %d", bit, i)
		}
	}
}

func TestWhatIsNoWholeBackup(t *testing.T) {
	whole := encode(t, someHead, somePages...)
	const endFrame = 20
	first, second := len(encode(t, someHead))-endFrame, len(encode(t, someHead, somePages[0]))-endFrame
	with := func(r Row) []byte { return encode(t, someHead, Page{Type: "cart", Rows: []Row{r}}) }
	for _, tc := range []struct {
		want string
		file []byte
	}{
		{"is not a backup", []byte("name = 1")},
		{"has format 5", []byte(magic + "\x05")},
		{"size exceeds", with(Row{Value: make([]byte, maxFrame)})},
		{"has trailing data", slices.Concat(whole, whole)},
		{"checksum", slices.Concat(whole[:first], whole[second:])},
		{"only 1 of 2 shards", encode(t, someHead, somePages[:2]...)},
		{"is out of place", encode(t, someHead, somePages[1], somePages[1])},
		{"is out of place", encode(t, someHead, Page{Type: "cart", Shard: 2})},
		{"is out of place", encode(t, someHead, Page{Type: "cart", Epoch: maxEpoch + 1})},
		{"one of its rows is invalid", with(Row{Key: []byte("k")})},
		{"one of its rows is invalid", with(Row{Key: make([]byte, journal.MaxKey+1), Value: []byte{}})},
	} {
		_, _, err := decode(tc.file)
		assert.ErrorContains(t, err, tc.want)
	}
}

// mendSums lets the fuzzer get past the checksums.
func mendSums(b []byte) []byte {
	b = bytes.Clone(b)
	sum := uint32(0)
	for rest := b[min(len(b), len(magic)+1):]; len(rest) >= 8; {
		end := 4 + uint64(binary.BigEndian.Uint32(rest))
		if end+4 > uint64(len(rest)) {
			break
		}
		sum = crc32.Update(sum, castagnoli, rest[:end])
		binary.BigEndian.PutUint32(rest[end:], sum)
		rest = rest[end+4:]
	}
	return b
}

// What is read as whole can be written again, and then reads the same.
func FuzzReader(f *testing.F) {
	f.Add(encode(f, someHead, somePages...))
	f.Add(encodeAs(f, formatPlain, someHead, somePages...))
	f.Add(encodeAs(f, formatNamed, headWithLists(someList), somePages...))
	f.Fuzz(func(t *testing.T, b []byte) {
		sum, pages, err := decode(mendSums(b))
		if err != nil {
			return
		}
		written := encode(t, sum.Head, pages...)
		again, pages, err := decode(written)
		require.NoError(t, err)
		again.Bytes = sum.Bytes
		require.Equal(t, sum, again)
		require.Equal(t, written, encode(t, again.Head, pages...))
	})
}
