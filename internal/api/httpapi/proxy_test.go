package httpapi_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestPathThatAProxyHasChangedIsRejected(t *testing.T) {
	n := routed()
	s := open(t, n)
	for written, arrived := range map[string]string{
		"/entities/cart/..%2Fcounter%2Fa":          "/entities/counter/a",
		"/entities/counter/%2Fa":                   "/entities/counter/a",
		"/entities/counter/a%2Fb":                  "/entities/counter/a/b",
		"/entities/counter/%2561":                  "/entities/counter/%61",
		"/entities/cart/..%2F..%2Fcluster%2Fleave": "/cluster/leave",
	} {
		w := send(s, "POST", arrived, `{"add":1}`, "Drover-Path", written)
		assert.Equal(t, 400, w.Code, written)
		assert.Contains(t, w.Body.String(), "a proxy has changed the path", written)
	}
	assert.Empty(t, n.Told())
	w := send(s, "POST", "/entities/counter/a+b", `{"add":1}`, "Drover-Path", "/entities/counter/a%2Bb")
	assert.Equal(t, 200, w.Code, "another spelling of the same ID")
}
