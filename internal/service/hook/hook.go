// Package hook lets public packages hand things to internal ones without exporting them. Each variable is set by an
// init function.
package hook

import (
	"context"
	"io/fs"
)

// Source has the packages that a service in Go needs. The module's root package sets it.
var Source fs.FS

// LoadService is a func(context.Context, *host.Runtime, []byte, host.Limits) (Service[host.Finding], error). Package
// host sets it, so its types cannot be named here.
var LoadService any

// Service is the module of a service in the sandbox. See host/service.go.
type Service[Finding any] interface {
	Call(ctx context.Context, request []byte) (answer []byte, fuel int64, err error)
	Warnings() []Finding
	Close(ctx context.Context) error
}
