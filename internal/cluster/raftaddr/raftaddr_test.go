package raftaddr

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/sharding"
)

// A server is sought where the members that name it are, newest word first, and then at the address in the log, where
// anybody may answer.
func TestOf(t *testing.T) {
	a := sharding.Member{Node: "a", Incarnation: sharding.Incarnation{1}}
	b := sharding.Member{Node: "b", Incarnation: sharding.Incarnation{2}}
	one, two := sharding.Incarnation{11}, sharding.Incarnation{12}
	words := []Word{
		{Member: b, Server: two, Address: "new:1"},
		{Member: a, Server: two, Address: "self:1"},
		{Member: b, Server: one, Address: "other:1"},
		{Member: b, Server: two},
		{Member: b, Server: two, Address: "new:1"},
		{Member: b, Server: two, Address: "older:1"},
		{Member: b, Server: two, Address: "logged:1"},
	}
	moved := []Place{{Member: b, Address: "new:1"}, {Member: b, Address: "older:1"}}
	assert.Equal(t, append(moved, Place{Address: "logged:1"}), Of(two, a, words, "logged:1"))
	assert.Equal(t, append(moved, Place{Member: b, Address: "logged:1"}), Of(two, a, words, ""))
	assert.Equal(t, []Place{{Address: "logged:1"}}, Of(two, a, nil, "logged:1"))
	assert.Empty(t, Of(two, a, nil, ""))
}
