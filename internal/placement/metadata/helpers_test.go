package metadata

import (
	"strconv"
	"strings"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func diskOf(node sharding.NodeID) (id sharding.Incarnation) {
	copy(id[:], node)
	return id
}

// wrote is a store that has begun and written records.
func wrote(start, records uint64) protocol.StoreCount {
	return protocol.StoreCount{Start: start, Records: records}
}

func inc(n int) sharding.Incarnation { return sharding.Incarnation{byte(n)} }

// who reads "a" or "a2": node a, incarnation 1 or 2.
func who(s string) sharding.Member {
	name := strings.TrimRight(s, "0123456789")
	n := 1
	if d := s[len(name):]; d != "" {
		n, _ = strconv.Atoi(d)
	}
	return sharding.Member{Node: sharding.NodeID(name), Incarnation: inc(n)}
}

func specOf(name string) protocol.StrategySpec {
	return protocol.StrategySpec{Source: name, Digest: [32]byte{name[0], byte(len(name))}, MaxFailures: 3,
		MovesPass: 100}
}
