package protocol

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestAStatedWarnIsEncoded(t *testing.T) {
	regions := []RegionInfo{{Type: "t", Findings: FindingPolicy{Stated: true}}}
	frame, err := DecodeFrame(must(AppendFrame(nil, &Register{Regions: regions})))
	require.NoError(t, err)
	assert.Equal(t, regions, frame.(*Register).Regions)

	encode := func(version uint8, regions []RegionInfo) []byte {
		body := &RegisterNode{Member: memA, Regions: regions}
		return must(EncodeEntry(&Entry{V: version, Kind: KindRegister, Register: body}))
	}
	entry, err := DecodeEntry(encode(VersionOfSafeDefaults, regions))
	require.NoError(t, err)
	assert.Equal(t, regions, entry.Register.Regions)
	const before = VersionOfSafeDefaults - 1
	assert.Equal(t, encode(before, []RegionInfo{{Type: "t"}}), encode(before, regions))
}
