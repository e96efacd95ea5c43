// Package hook lets public packages hand things to internal ones without exporting them.
package hook

import (
	"context"
	"io/fs"
)

// Source has the packages that generated Go projects need. The module's root package sets it in an init function.
var Source fs.FS

// Service is the module of a service in the sandbox. See host/service.go.
type Service[Finding any] interface {
	Call(ctx context.Context, request []byte) (answer []byte, fuel int64, err error)
	Warnings() []Finding
	Close(ctx context.Context) error
}

// Loader admits, compiles and initialises the module of a service. host.Runtime embeds one under an unexported name,
// which makes it a Runtime and adds nothing to its public API. The type parameters stand for types of package host,
// which imports this one.
type Loader[Limits, Finding any] func(ctx context.Context, wasm []byte, l Limits) (Service[Finding], error)

func (load Loader[Limits, Finding]) loader() Loader[Limits, Finding] { return load }

// Runtime is a type that embeds a Loader.
type Runtime[Limits, Finding any] interface {
	loader() Loader[Limits, Finding]
}

// LoaderOf returns the Loader that r embeds.
func LoaderOf[Limits, Finding any](r Runtime[Limits, Finding]) Loader[Limits, Finding] {
	return r.loader()
}
