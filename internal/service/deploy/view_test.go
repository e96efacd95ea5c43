package deploy

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
)

func TestViewsAndLogsHideTheQueryOfAURL(t *testing.T) {
	code := protocol.ServiceCode{URL: "http://localhost/?code=hunter2"}
	assert.Equal(t, "http://localhost/?REDACTED", codeView(code).URL)
	assert.Equal(t, "http://localhost/?REDACTED", locationOf(code).String())
}
