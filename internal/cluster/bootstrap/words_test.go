package bootstrap

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/sharding"
)

// Every obstacle is said with a next step, and names the nodes that it is about.
func TestEveryObstacleHasWords(t *testing.T) {
	s := Situation{Self: "a", Expect: 3}
	for kind := Elsewhere; kind <= Away; kind++ {
		w := Obstacle{Kind: kind, Nodes: []sharding.NodeID{"b"}}.Words(s)
		assert.Contains(t, w.Text, `"b"`, "obstacle %d", kind)
		assert.NotEmpty(t, w.Hint, "obstacle %d", kind)
		assert.Equal(t, w.Text+": "+w.Hint, w.String())
	}
	assert.Empty(t, Obstacle{}.Words(s).String())
}

// Waiting for more coordinators ends by itself, unless nobody looks for them or they found clusters otherwise.
func TestWordsOfFew(t *testing.T) {
	s := Situation{Self: "b", Expect: 3}
	w := Obstacle{Kind: Few, Nodes: []sharding.NodeID{"a"}}.Words(s)
	assert.Contains(t, w.Text, `2 of 3 are here ("a", "b")`)
	assert.False(t, w.Stuck)
	s.JoinsNone = true
	assert.True(t, Obstacle{Kind: Few}.Words(s).Stuck)
}
