//go:build wasip1

// Command guest is the conformance service as a module.
package main

import (
	"github.com/droverhq/drover/durable/service"
	"github.com/droverhq/drover/internal/testkit/conformance"
)

func init() { service.Register(conformance.Kind(), service.WithRelease(conformance.Release)) }

func main() {}
