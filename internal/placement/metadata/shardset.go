package metadata

// ShardSet is a set of shards, or of other small numbers. The zero value is empty.
type ShardSet []uint64

// Has reports whether a shard is in the set.
func (s ShardSet) Has(i uint32) bool {
	w := int(i >> 6)
	return w < len(s) && s[w]>>(i&63)&1 != 0
}

// Add adds a shard.
func (s *ShardSet) Add(i uint32) {
	if missing := int(i>>6) + 1 - len(*s); missing > 0 {
		*s = append(*s, make(ShardSet, missing)...)
	}
	(*s)[i>>6] |= 1 << (i & 63)
}

// Remove removes a shard, if it is in the set.
func (s ShardSet) Remove(i uint32) {
	if s.Has(i) {
		s[i>>6] &^= 1 << (i & 63)
	}
}
