package lab

import (
	"fmt"
	"maps"
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/encoding/codec"
)

// laterInput writes an input as a later version of the contract may: the maps of the input, of its
// nodes and of its limits have a key more, which comes first, and the others in reverse order.
func laterInput(input []byte) ([]byte, error) {
	var root map[string]cbor.RawMessage
	if err := cbor.Unmarshal(input, &root); err != nil {
		return nil, fmt.Errorf("input: %w", err)
	}
	var nodes []map[string]cbor.RawMessage
	if err := cbor.Unmarshal(root["nodes"], &nodes); err != nil {
		return nil, fmt.Errorf("input: nodes: %w", err)
	}
	list := codec.AppendHead(nil, codec.MajorList, uint64(len(nodes)))
	for _, n := range nodes {
		list = append(list, laterMap(n)...)
	}
	root["nodes"] = list
	var limits map[string]cbor.RawMessage
	if err := cbor.Unmarshal(root["limits"], &limits); err != nil {
		return nil, fmt.Errorf("input: limits: %w", err)
	}
	root["limits"] = laterMap(limits)
	return laterMap(root), nil
}

// news is a key that no version knows, and a value that nests: ["x", {"y": 1.5}].
var news = []byte("\x69not-known\x82\x61x\xa1\x61y\xf9\x3e\x00")

func laterMap(m map[string]cbor.RawMessage) []byte {
	keys := slices.Sorted(maps.Keys(m))
	slices.Reverse(keys)
	out := append(codec.AppendHead(nil, codec.MajorMap, uint64(len(m)+1)), news...)
	for _, k := range keys {
		out = append(codec.AppendHead(out, codec.MajorText, uint64(len(k))), k...)
		out = append(out, m[k]...)
	}
	return out
}
