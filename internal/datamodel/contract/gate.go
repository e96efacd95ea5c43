package contract

import "context"

type gateKey struct{}

// WithGate returns a context for Service.Effect. Once the attempt has a slot, it is sent only if gate returns nil. So
// the caller can tell the attempts that wait from those that run.
func WithGate(ctx context.Context, gate func() error) context.Context {
	return context.WithValue(ctx, gateKey{}, gate)
}

// PassGate calls the context's gate, if it has one. It may block.
func PassGate(ctx context.Context) error {
	if gate, ok := ctx.Value(gateKey{}).(func() error); ok {
		return gate()
	}
	return nil
}
