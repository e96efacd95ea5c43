package protocol

import "github.com/droverhq/drover/sharding"

// CompareMembers compares members in the order of Member.Less.
func CompareMembers(a, b sharding.Member) int {
	switch {
	case a.Less(b):
		return -1
	case b.Less(a):
		return 1
	}
	return 0
}
