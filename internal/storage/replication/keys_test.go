package replication

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func TestOnlyARosterWithKeysHasTheNewVersion(t *testing.T) {
	assert.EqualValues(t, protocol.VersionOfCopies, Encode(&Roster{Revision: 1})[0])
	keyed := &Roster{Revision: 1, KeySeparators: map[sharding.TypeName]string{"t": ":"}}
	assert.EqualValues(t, protocol.VersionOfRules, Encode(keyed)[0])
	read, err := Decode[Roster](Encode(keyed))
	require.NoError(t, err)
	assert.Equal(t, keyed.KeySeparators, read.KeySeparators)
}
