package admin

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/sharding"
)

func TestMisspeltSettingsGetSuggestions(t *testing.T) {
	assert.Contains(t, suggestSetting("type.ticket.index.x"), `"type.ticket.indexes.x"`)
	assert.Contains(t, suggestSetting("types.a.b.feed.x"), `"type.a.b.feeds.x"`)
	assert.Empty(t, suggestSetting("type.ticket.service.url"))
	assert.Empty(t, suggestSetting("settle"))

	known := []sharding.TypeName{"ticket"}
	assert.Equal(t, assert.AnError, suggestType(assert.AnError, "ticket", known))
	assert.Equal(t, assert.AnError, suggestType(assert.AnError, "order", known))
	assert.ErrorContains(t, suggestType(assert.AnError, "tiket", known), `did you mean "ticket"`)
}
