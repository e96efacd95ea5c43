package host

import (
	"context"
	"time"

	"github.com/droverhq/drover/host/internal/wasmbin"
)

// EstimateOf is how long admission thinks that compiling a module takes.
func EstimateOf(wasm []byte) (time.Duration, error) {
	m, err := wasmbin.Decode(wasm)
	if err != nil {
		return 0, err
	}
	a := &admission{m: m, funcs: append(m.ImportedFuncs(), m.Funcs...)}
	var locals localUse
	var total int64
	for i := range m.Code {
		s := a.shape(&m.Code[i], i+1, &locals)
		total += s.estimate()
	}
	return time.Duration(total), nil
}

// PrepareWithin is Prepare with another limit on the time of initialisation.
func (m *Module) PrepareWithin(ctx context.Context, timeout time.Duration) (*Strategy, error) {
	return m.prepare(ctx, nil, timeout)
}

// CompileUnadmitted rewrites and compiles a valid module, whatever admission thinks of it, and throws the code away.
func (r *Runtime) CompileUnadmitted(ctx context.Context, wasm []byte) error {
	m, err := wasmbin.Decode(wasm)
	if err != nil {
		return err
	}
	var c code
	if err := r.compile(ctx, &c, m, 0, time.Hour); err != nil {
		return err
	}
	return c.compiled.Close(ctx)
}
