// Package httpapi serves the node's HTTP API: routes, authentication, limits, problems.
//
// It owns what goes over HTTP and nothing of what it means. JSON operations are declared in package spec, and served by
// the functions that a Node registers with Handle. The routes for messages, uploads and streams are written by hand,
// against the Node interface. The package never imports serf, raft or wazero, nor the packages that wrap them.
//
// One table of both kinds of route (routes.go) drives the router, authorization and /openapi.json.
//
// Goroutines: those of net/http, and one that serves the listener, started by
// Server.Serve and ended by Server.Shutdown.
package httpapi
