package keeper

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
)

func TestFeaturesAreClusterVersions(t *testing.T) {
	assert.Equal(t, []Feature{protocol.VersionOfSafeDefaults, protocol.VersionOfSafeDefaults},
		[]Feature{DerivedKeys, PurgeRecords})
}
