package cli

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestUndoOfAnUnnamedUpgradeCoversEarlierRuns(t *testing.T) {
	var u upgradeRun
	assert.Contains(t, u.undo(), "earlier runs")
	u.request.Run = "second"
	assert.NotContains(t, u.undo(), "earlier runs")
}
