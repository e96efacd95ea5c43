// Package spec declares the operations of the HTTP API and their JSON types, one file per subject.
//
// An Op is the only description of an operation. The server routes, authorizes and decodes by it (httpapi.Handle), the
// command line's client encodes by it (client.Call), and /openapi.json is generated from it. The routes for messages,
// uploads and streams are written by hand in httpapi; only their types and constants are here.
//
// A request is a struct whose tags name its parameters:
//
//	path:"shard"         a {segment} of the pattern
//	query:"node"         a parameter in Route.Query
//	path:"type,known"    a type that the cluster must know; if it is empty, the only type there is
//	query:"type,filter"  a type that the cluster must know, or empty
//
// A field is a string, a bool, a positive integer, a shard number, or a pointer to one that is nil if the parameter is
// absent. With Route.Body, the request is also the JSON body, and its parameters are tagged json:"-".
//
// A reply is a struct, sent as JSON with [] for every nil slice; or None; or a pointer to a struct, which is sent with
// status 200 if there was nothing to do, and is otherwise nil.
//
// A request may implement Checker and Confiner, a reply StatusChooser and Restricter, and both AuditDetailer.
package spec

import (
	"cmp"
	"reflect"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
)

// Access says who may use a route.
type Access uint8

// The levels of access.
const (
	Public   Access = iota // everybody: probes have no token
	AnyToken               // any of the three tokens
	Read                   // the read token or the admin token
	Client                 // the client token or the admin token
	Admin                  // the admin token
)

func (a Access) String() string {
	return [...]string{"public", "client, read or admin", "read", "client", "admin"}[a]
}

// Op is an operation. Its type parameters bind the functions that serve and call it.
type Op[Request, Reply any] struct{ *Route }

// None is the request of an operation without parameters, and the reply of one without a result.
type None struct{}

// Route describes an operation.
type Route struct {
	Method   string
	Pattern  string // {x} takes any one segment
	Access   Access
	Summary  string
	Query    []Param
	Body     *Body          // nil: the request has none
	Status   int            // of success; default 200
	Also     []int          // the other statuses that a StatusChooser returns
	Problems []problem.Kind // besides those that every route has
	Timeout  time.Duration  // default 30 s
	// Audit is the action in the audit records, such as entity.purge, or Unaudited. Each Admin route needs one.
	Audit string

	request, reply reflect.Type
	fields         []field
}

// Param describes a query parameter or a header.
type Param struct {
	Name, Doc string
	Required  bool
	OneOf     []string
	Default   string // the value of an absent parameter
	Max       uint64 // of an integer; default: that of its type
	Want      string // describes a valid integer in errors; default "1 to Max"
}

// Body describes an optional JSON body of limited size.
type Body struct {
	Doc  string
	Name string // of the request, in the error for an oversized body
	Hint string // for a body that does not fit the request
	Max  int64  // bytes; default MaxBody
}

// MaxBody limits the body of an operation.
const MaxBody = 1 << 10

// Checker is a request with rules that tags cannot express. Check runs after decoding, and may fill in defaults.
type Checker interface{ Check(known Types) error }

// StatusChooser is a reply that determines its status: Route.Status or one of Route.Also.
type StatusChooser interface{ HTTPStatus() int }

// Restricter is a reply that depends on whether the caller has admin access.
type Restricter interface{ Restrict(admin bool) }

var routes []*Route

// Routes returns all declared operations.
func Routes() []*Route { return routes }

// declare adds an operation to the API. It panics if the request's tags do not match the route.
func declare[Request, Reply any](r Route) Op[Request, Reply] {
	r.Status = cmp.Or(r.Status, 200)
	r.request, r.reply = reflect.TypeFor[Request](), reflect.TypeFor[Reply]()
	r.fields = fieldsOf(&r)
	routes = append(routes, &r)
	return Op[Request, Reply]{&r}
}

// Types returns the types of the request and the reply.
func (r *Route) Types() (request, reply reflect.Type) { return r.request, r.reply }

// The values of boolean parameters.
var (
	onlyOne     = []string{"1"}
	zeroOrOne   = []string{"0", "1"}
	trueOrFalse = []string{"true", "false"}
)

// operating returns the problems of a request that the leader executes, and more.
func operating(more ...problem.Kind) []problem.Kind {
	return append(more,
		problem.UnknownNode, problem.Conflict, problem.Unavailable, problem.UnknownOutcome, problem.NotYet)
}
