package conformance_test

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// A client hashes only the shard key of an ID, and tells the node that it does.
func TestClientsRouteByShardKey(t *testing.T) {
	text, err := os.ReadFile("keys.json")
	require.NoError(t, err)
	var cases []struct{ ID, Separator, Key string }
	require.NoError(t, json.Unmarshal(text, &cases))
	eachClient(t, func(t *testing.T, connect connectFunc) {
		owners := make([]net.Listener, 13)
		for shard := range owners {
			owners[shard] = mockNode(t, nil, func(w http.ResponseWriter, r *http.Request) {
				assert.Equal(t, "direct", r.Header.Get("Drover-Route"))
				assert.Equal(t, "1", r.Header.Get("Drover-Keys"))
				fmt.Fprint(w, shard)
			}).Listener
		}
		clients := map[string]addFunc{}
		for _, c := range cases {
			if clients[c.Separator] == nil {
				shards := fmt.Sprintf(`{"key_separator":%q,%s`, c.Separator, mapOf(owners...)[1:])
				add := connect(mockNode(t, func() string { return shards }, replyWith("-1")).URL)
				until(t, "the client uses the map", func(int) bool { return add("a", patient) != "-1" })
				clients[c.Separator] = add
			}
			assert.Equal(t, c.Key, sharding.ShardKey(c.ID, c.Separator))
			shard := sharding.ShardOf(c.Key, uint32(len(owners)))
			assert.Equal(t, strconv.Itoa(int(shard)), clients[c.Separator](c.ID, patient), c)
		}
	})
}
