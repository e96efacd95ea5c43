package sharding_test

import (
	"testing"

	"github.com/droverhq/drover/sharding"
)

// BenchmarkCodecs measures a message of a non-durable kind whose type is not flat.
func BenchmarkCodecs(b *testing.B) {
	type message struct {
		Add    *int              `json:"add,omitempty"`
		Get    bool              `json:"get,omitempty"`
		Items  []string          `json:"items"`
		Labels map[string]string `json:"labels"`
	}
	m := message{Add: new(5), Items: []string{"tea", "milk"}, Labels: map[string]string{"a": "x", "b": "y"}}
	codecs := sharding.Codecs[message, int]{}
	b.ReportAllocs()
	for b.Loop() {
		payload, _ := codecs.EncodeMessage(m)
		if _, _, err := codecs.DecodeMessage(payload); err != nil {
			b.Fatal(err)
		}
	}
}
