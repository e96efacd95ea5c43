package batcher

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/droverhq/drover/internal/datamodel/contract"
)

// canned is code that takes no time, and always gives the same answer.
type canned []byte

func (c canned) Call(context.Context, []byte) ([]byte, error) { return c, nil }

// BenchmarkCall measures what the Batcher adds to a call.
func BenchmarkCall(b *testing.B) {
	for _, turns := range []int{1, contract.MaxEntityTurns} {
		b.Run(fmt.Sprint("turns=", turns), func(b *testing.B) {
			code := canned(`{"entities":[{"turns":[` + strings.Repeat(`{"reply":1},`, turns-1) + `{"reply":1}]}]}`)
			batcher, e := New(Config{}), entity(1, oks(turns)...)
			defer batcher.Close()
			batcher.Activate(Target{Turns: code, Module: true, Description: &contract.Description{Version: 1}})
			b.ReportAllocs()
			for b.Loop() {
				_, err := batcher.Turns(b.Context(), e)
				if err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
