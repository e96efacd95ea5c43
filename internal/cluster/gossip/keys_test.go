package gossip

import (
	"bytes"
	"encoding/base64"
	"testing"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// keysOf returns one key for each letter.
func keysOf(letters string) (keys [][]byte) {
	for i := range len(letters) {
		keys = append(keys, bytes.Repeat([]byte{letters[i]}, 16))
	}
	return keys
}

func TestReplaceKeys(t *testing.T) {
	rings := []string{"a", "b", "ab", "ba", "ac", "abc", "cba", "bcd", "dabc"}
	for _, from := range rings {
		for _, to := range rings {
			ring, err := memberlist.NewKeyring(keysOf(from), keysOf(from)[0])
			require.NoError(t, err)
			require.NoError(t, replaceKeys(ring, keysOf(to)))
			assert.Equal(t, keysOf(to)[0], ring.GetPrimaryKey(), "%s to %s", from, to)
			assert.ElementsMatch(t, keysOf(to), ring.GetKeys(), "%s to %s", from, to)
		}
	}
}

func TestRemovingKeysLeavesReceiversTheirSlice(t *testing.T) {
	ring, err := memberlist.NewKeyring(keysOf("abc"), keysOf("a")[0])
	require.NoError(t, err)
	held := ring.GetKeys()
	require.NoError(t, removeOthers(ring, keysOf("ac")))
	assert.Equal(t, keysOf("abc"), held)
}

func TestSetKeysKeepsEncryptionOnOrOff(t *testing.T) {
	bubble.Test(t, testSetKeysKeepsEncryptionOnOrOff)
}

func testSetKeysKeepsEncryptionOnOrOff(t *testing.T) {
	plain, _ := open(t, "a", nil)
	defer plain.Close()
	require.NoError(t, plain.SetKeys(nil))
	require.ErrorContains(t, plain.SetKeys(keysOf("a")), "on or off")

	c, _ := open(t, "b", func(c *Config) { c.Keys = keysOf("a") })
	defer c.Close()
	require.NoError(t, c.SetKeys(keysOf("b")))
	require.ErrorContains(t, c.SetKeys(nil), "on or off")
	require.Error(t, c.SetKeys(append(keysOf("c"), []byte("short"))))
	assert.Equal(t, keysOf("b"), c.keyring.GetKeys())
}

// Every member handles a query in the same way, so one that queries itself stands for all.
func TestSerfQueriesNeitherReadNorChangeKeys(t *testing.T) {
	bubble.Test(t, testSerfQueriesNeitherReadNorChangeKeys)
}

func testSerfQueriesNeitherReadNorChangeKeys(t *testing.T) {
	c, _ := open(t, "a", func(c *Config) { c.Keys = keysOf("ab") })
	defer c.Close()
	manager := c.serf.KeyManager()
	listed, _ := manager.ListKeys()
	assert.Empty(t, listed.Keys)
	_, err := manager.InstallKey(base64.StdEncoding.EncodeToString(keysOf("c")[0]))
	assert.Error(t, err)
	assert.Equal(t, keysOf("ab"), c.keyring.GetKeys())
}
