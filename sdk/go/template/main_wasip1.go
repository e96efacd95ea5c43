package main

import "github.com/droverhq/drover/durable/service"

// init makes the cart a module, for entity = "wasm".
func init() { service.Register(kind) }

func main() {}
