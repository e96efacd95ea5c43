package node

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// A node that ends before its shards have a home answers those who wait for one, in the place of letting them wait for
// the rest of their time.
func TestEndAnswersThoseWhoWait(t *testing.T) { bubble.Test(t, testEndAnswersThoseWhoWait) }

func testEndAnswersThoseWhoWait(t *testing.T) {
	f := newFleet(t)
	c := f.keeping("a")
	c.Raft.BootstrapExpect = 3 // the two others never come
	c.Gossip.Join = []string{"127.0.0.1:1"}
	m := f.start(c)
	answered := make(chan string, 1)
	go func() {
		r, err := bubble.Client(t).Post("http://"+m.addr.HTTP+"/entities/counter/c", "", strings.NewReader(`{"add":1}`))
		if err != nil {
			answered <- err.Error()
			return
		}
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		answered <- fmt.Sprint(r.StatusCode, string(b), err)
	}()
	require.Eventually(t, func() bool { waiting, _ := m.data.Budget().Used(); return waiting == 1 }, patience, poll)
	require.NoError(t, f.stop(m))
	told := <-answered
	assert.Contains(t, told, "503")
	assert.Contains(t, told, "the node is stopping, and no other node could take shard")
	assert.False(t, m.log.contains("requests were cut short"))
}
