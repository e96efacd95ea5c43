// Package httpapi serves the node's HTTP API: routes, authentication, limits, problems.
//
// It owns what goes over HTTP and nothing of what it means. JSON operations are declared in package spec, and served by
// the functions that a Node registers with Handle. The routes for messages, uploads and streams are written by hand,
// against the Node interface. The package never imports serf, raft or wazero, nor the packages that wrap them.
//
// One table of both kinds of route (routes.go) drives the router, authorization and /openapi.json.
//
// Goroutines: those of net/http, and the caller of Server.Serve until Server.Shutdown. One reads each streamed batch,
// and one runs while requests wait at the gate (gate.go).
package httpapi
