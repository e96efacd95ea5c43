package protocol

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Whoever adds a kind gives it a version, and under an earlier one it is not written: a server that does not know
// it would end, or drop it.
func TestNothingIsWrittenBeforeItsVersionIsActive(t *testing.T) {
	named := map[Kind]bool{}
	for _, e := range entries() {
		named[e.Kind] = true
		since := entryKinds[e.Kind].since
		require.NotZero(t, since, "%s has no version in kinds.go", e.Kind)
		require.LessOrEqual(t, since, uint8(Version), "%s", e.Kind)
		for active := uint8(OldestVersion); active <= Version; active++ {
			e.V = active
			b, err := EncodeEntry(e)
			if active < since {
				require.ErrorIs(t, err, ErrInactive, "%s under version %d", e.Kind, active)
				raw, err := encMode.Marshal(e)
				require.NoError(t, err)
				_, err = DecodeEntry(raw)
				require.ErrorIs(t, err, ErrInactive, "%s under version %d", e.Kind, active)
				continue
			}
			require.NoError(t, err, "%s under version %d", e.Kind, active)
			read, err := DecodeEntry(b)
			require.NoError(t, err)
			assert.Equal(t, active, read.V)
		}
	}
	for k, kind := range entryKinds {
		assert.Equal(t, kind.name != "", named[Kind(k)], "entries() lacks %s", Kind(k))
	}
	messages := controls()
	for _, c := range dataCases() {
		messages = append(messages, c.m)
	}
	seen := map[FrameKind]bool{}
	for _, m := range messages {
		k := m.FrameKind()
		seen[k] = true
		since := frameKinds[k].since
		require.NotZero(t, since, "%s has no version in kinds.go", k)
		for active := uint8(OldestVersion); active <= Version; active++ {
			b, err := AppendFrameUnder(active, nil, m)
			if max(active, OldestPeer) < since {
				require.ErrorIs(t, err, ErrInactive, "%s under version %d", k, active)
				continue
			}
			require.NoError(t, err, "%s under version %d", k, active)
			assert.Equal(t, since, b[0], "%s: a receiver that knows the kind reads the frame, whatever is active", k)
		}
	}
	for k, kind := range frameKinds {
		assert.Equal(t, kind.name != "", seen[FrameKind(k)], "the tests lack %s", FrameKind(k))
	}
}

// The rule itself, on kinds that do not exist.
func TestKindsUnderVersions(t *testing.T) {
	_, err := kind{"later", 9}.under(8)
	require.ErrorIs(t, err, ErrInactive)
	require.ErrorContains(t, err, "version 9 brought it, and the cluster's is 8 yet")
	_, err = kind{"careless", 0}.under(9)
	require.ErrorIs(t, err, ErrInactive, "a kind without a version is never written")
	since, err := kind{"later", 9}.under(9)
	require.NoError(t, err)
	require.Equal(t, uint8(9), since)
}

type trimInner struct {
	Old int
	New string `since:"3"`
}

type trimOuter struct {
	Plain  []int
	List   []trimInner
	Ptr    *trimInner
	Ptrs   []*trimInner
	Newest uint64 `since:"4"`
	Self   *trimOuter
}

// What a later version has brought is left out wherever it stands, and what was given stays as it was.
func TestTrim(t *testing.T) {
	f := FieldsOf[trimOuter]()
	give := func() *trimOuter {
		return &trimOuter{Plain: []int{1}, List: []trimInner{{Old: 1}, {Old: 2, New: "x"}},
			Ptr: &trimInner{New: "y"}, Ptrs: []*trimInner{nil, {3, "z"}}, Newest: 5,
			Self: &trimOuter{Newest: 6, Ptr: &trimInner{Old: 7}}}
	}
	v := give()
	got, had := Trim(f, 4, v)
	assert.Same(t, v, got, "nothing is copied where nothing is to be left out")
	assert.Empty(t, had)

	got, had = Trim(f, 3, v)
	assert.Equal(t, "Newest", had)
	want := give()
	want.Newest, want.Self.Newest = 0, 0
	assert.Equal(t, want, got)

	got, had = Trim(f, 2, v)
	assert.Equal(t, "New", had)
	assert.Equal(t,
		&trimOuter{Plain: []int{1}, List: []trimInner{{Old: 1}, {Old: 2}}, Ptr: &trimInner{},
			Ptrs: []*trimInner{nil, {Old: 3}}, Self: &trimOuter{Ptr: &trimInner{Old: 7}}}, got)
	assert.Equal(t, give(), v)

	old := &trimOuter{Plain: []int{1}, Self: &trimOuter{}}
	got, had = Trim(f, 1, old)
	assert.Same(t, old, got)
	assert.Empty(t, had)
}

func TestReads(t *testing.T) {
	for _, c := range []struct {
		info NodeInfo
		v    uint8
		want bool
	}{
		{NodeInfo{}, 1, true}, {NodeInfo{}, 2, false},
		{NodeInfo{MinWire: 1, MaxWire: 2}, 2, true}, {NodeInfo{MinWire: 1, MaxWire: 2}, 3, false},
		{NodeInfo{MinWire: 2, MaxWire: 3}, 1, false},
	} {
		assert.Equal(t, c.want, c.info.Reads(c.v), "%+v, version %d", c.info, c.v)
	}
}
