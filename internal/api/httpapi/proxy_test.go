package httpapi_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/sharding"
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

func TestNoRedirectToTheNodesOwnAddress(t *testing.T) {
	n := routed()
	routing := n.OnRouting()
	routing.HTTP["b"] = routing.HTTP["a"]
	n.OnRouting = func() httpapi.Routing { return routing }
	for shard, want := range map[sharding.ShardID]int{1: 200, 2: 421} {
		w := send(open(t, n), "POST", "/entities/counter/"+idOn(shard), `{"add":1}`, "Drover-Route", "direct")
		assert.Equal(t, want, w.Code)
	}
}
