package service

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"unsafe"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/sharding"
)

var (
	registered *server
	// The host holds addresses of these buffers between calls, so package variables keep them alive.
	input, output []byte
)

// Register makes a kind of durable.New the service of this module. Call it once, from an init function of the main
// package. If the kind cannot be a service, it logs the reason and exits, so that no node accepts the module.
//
// It runs each handler on empty messages and a new state, and discards the outcomes. That fills the caches of the JSON
// encoder before the node saves the module's memory.
func Register(kind sharding.Kind, options ...Option) {
	s, err := newServer(kind, options)
	if err != nil {
		exit(err)
	}
	s.warmUp()
	runtime.GC() // or each call would collect the garbage of initialisation
	s.prime()
	registered = s
}

func (s *server) warmUp() {
	quiet := *s
	quiet.log = slog.New(slog.DiscardHandler)
	for _, name := range s.kind.Commands() {
		for _, message := range []string{`{}`, `[]`, `""`, `1`} {
			m := json.RawMessage(message)
			e := &contract.Entity{ID: "warm-up", Next: 1, Turns: []contract.Turn{
				{Command: name, Message: m}, {Alarm: name, Message: m}, {Answer: name, Message: m},
			}}
			_, _ = quiet.call(context.Background(), contract.AppendTurns(nil, "warm-up", []*contract.Entity{e}))
		}
	}
}

// prime refills what a collection empties: the pools of the JSON encoder, and the allocator's spans for small objects.
// Every call starts from the saved memory, and would otherwise spend a sixth of a small turn on that.
func (s *server) prime() {
	_, _ = codec.JSON(nil, &s.description)
	for size := 8; size <= 512; size += 8 {
		primed.bytes, primed.pointers = make([]byte, size), make([]*byte, size/8)
	}
}

// primed makes the allocations of prime escape to the heap.
var primed struct {
	bytes    []byte
	pointers []*byte
}

func exit(reason any) {
	fmt.Fprintln(os.Stderr, reason)
	os.Exit(1)
}

//go:wasmexport drover_service_v1
func exportVersion() {}

//go:wasmexport drover_buffer
func exportBuffer(n uint32) uint32 {
	input = make([]byte, n)
	return uint32(uintptr(unsafe.Pointer(unsafe.SliceData(input))))
}

//go:wasmexport drover_call
func exportCall(_, n uint32) uint64 {
	if registered == nil {
		exit("the module has no service: call service.Register from an init function, since main does not run")
	}
	var err error
	if output, err = registered.call(context.Background(), input[:n]); err != nil {
		exit(err)
	}
	return uint64(uintptr(unsafe.Pointer(unsafe.SliceData(output))))<<32 | uint64(len(output))
}
