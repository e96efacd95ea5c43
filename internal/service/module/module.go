// Package module runs the code of a service as a WebAssembly module, in the sandbox of package host.
// docs/services/modules.md specifies the interface.
package module

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/hook"
	"github.com/droverhq/drover/internal/datamodel/contract"
)

// MaxSize is the size in bytes of the largest module that is admitted.
const MaxSize = 16 << 20

// The defaults of Limits.
const (
	DefaultFuel   = 200_000_000
	DefaultBudget = 250 * time.Millisecond
	DefaultMemory = 32 << 20
)

// Limits bound one call. A zero field has its default.
type Limits struct {
	Fuel   int64
	Budget time.Duration
	Memory int64 // bytes, rounded down to pages of 64 KiB
}

// Module is a contract.Code. Its calls do not wait for those of other modules or of strategies.
type Module struct {
	service hook.Service[host.Finding]
	fuel    atomic.Uint64
}

var _ contract.Code = (*Module)(nil)

// Open admits, compiles and initialises a module. The error is a *host.RefusedError if the module is at fault.
func Open(ctx context.Context, rt *host.Runtime, wasm []byte, l Limits) (*Module, error) {
	pages := cmp.Or(l.Memory, DefaultMemory) / host.PageBytes
	if pages < 1 || pages > host.MaxMemoryPages {
		return nil, fmt.Errorf("memory of %d bytes: want 64KiB to 64MiB", l.Memory)
	}
	service, err := hook.LoaderOf(rt)(ctx, wasm, host.Limits{
		Fuel: cmp.Or(l.Fuel, DefaultFuel), Budget: cmp.Or(l.Budget, DefaultBudget), MemoryPages: uint32(pages),
	})
	if err != nil {
		return nil, err
	}
	return &Module{service: service}, nil
}

// Call implements contract.Code. The verdicts that are the same on every machine are a *contract.Fault; running out
// of time is not.
func (m *Module) Call(ctx context.Context, request []byte) ([]byte, error) {
	answer, fuel, err := m.service.Call(ctx, request)
	m.fuel.Add(uint64(fuel))
	verdict, ran := host.VerdictOf(err)
	switch {
	case err == nil || !ran:
		return answer, err
	case verdict != host.VerdictBudget:
		return nil, fault(err.Error())
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	}
	return nil, fmt.Errorf("%w; do less work in a turn, or raise budget under [type.service]", err)
}

// fault adds a hint to a trap without a panic text, which is how AssemblyScript's allocator gives up.
func fault(text string) *contract.Fault {
	if strings.HasPrefix(text, "trap: unreachable") {
		text += "; the module gave no reason, and may be out of memory"
	}
	return &contract.Fault{Text: text}
}

// Fuel returns the fuel that all calls have used so far, including those that failed.
func (m *Module) Fuel() uint64 { return m.fuel.Load() }

// Warnings returns the findings of admission that did not refuse the module.
func (m *Module) Warnings() []host.Finding { return m.service.Warnings() }

// Close releases the module. Calls that are running end as they would have, and later ones fail.
func (m *Module) Close() error { return m.service.Close(context.Background()) }
