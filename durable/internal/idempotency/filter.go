package idempotency

import "github.com/cespare/xxhash/v2"

// filter is a Bloom filter of the keys of an entity's idempotency records. It grows by adding a layer, and turns
// itself off when the largest is full. The zero value is empty.
type filter struct {
	layers [][]uint64
	keys   int  // in the last layer
	off    bool // there may be keys that were not added
}

const (
	keysPerWord   = 3
	layerGrowth   = 8
	maxLayerWords = 1 << 16 // 512 KiB, for about 200 000 keys
)

// locate picks one word and five of its bits.
func locate(hash uint64, words int) (word int, bits uint64) {
	for i := range 5 {
		bits |= 1 << (hash >> (6 * i) & 63)
	}
	return int(hash>>32) & (words - 1), bits
}

func (f *filter) disable() { *f = filter{off: true} }

func (f *filter) add(key []byte) {
	if f.off {
		return
	}
	if len(f.layers) == 0 {
		f.layers = [][]uint64{make([]uint64, 2)}
	}
	layer := f.layers[len(f.layers)-1]
	if f.keys == keysPerWord*len(layer) {
		if len(layer) >= maxLayerWords {
			f.disable()
			return
		}
		layer = make([]uint64, layerGrowth*len(layer))
		f.layers, f.keys = append(f.layers, layer), 0
	}
	word, bits := locate(xxhash.Sum64(key), len(layer))
	layer[word] |= bits
	f.keys++
}

func (f *filter) mayHave(key []byte) bool {
	hash := xxhash.Sum64(key)
	for _, layer := range f.layers {
		if word, bits := locate(hash, len(layer)); layer[word]&bits == bits {
			return true
		}
	}
	return f.off
}
