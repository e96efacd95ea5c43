package httpapi

import (
	"fmt"
	"net/http"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	// routeHeader with the value "direct" asks for a redirect in place of forwarding.
	routeHeader = "Drover-Route"
	// keysHeader says that the client hashes shard keys. Any other hashes the whole ID.
	keysHeader = "Drover-Keys"
	// clusterHeader names the cluster that a request is meant for. An advertised address may lead to another one.
	clusterHeader = "Drover-Cluster"
)

// Routing is what a node knows about the owners of a type's shards. Its contents are shared, and not changed.
type Routing struct {
	Self    sharding.NodeID
	Shards  uint32
	Pages   [][]protocol.ShardRecord // all shards, in order; empty until the node has a map
	HTTP    map[sharding.NodeID]string
	Durable *bool // nil: the type is not in this node's file

	KeySeparator string

	Workers   bool                       // the owners are workers
	Named     bool                       // their shards have names
	Addresses map[sharding.Member]string // of workers; two may have one name for a moment
	Revision  uint64                     // of the type's last change
	Outdated  <-chan struct{}            // closed when the map of any type has advanced; nil if that is not known
}

var routeParam = param{
	Name:  routeHeader,
	Doc:   "a node that does not own the shard answers 421 instead of forwarding",
	OneOf: []string{"direct"},
}

var keysParam = param{
	Name:  keysHeader,
	Doc:   "the client knows the map's key_separator; without this, a request for a type that has one is forwarded",
	OneOf: []string{"1"},
}

// cluster returns the ID of the node's cluster, or "" if it has none yet.
func (s *Server) cluster() string {
	if s.ClusterID == nil || s.ClusterID().IsZero() {
		return ""
	}
	return s.ClusterID().String()
}

// checkCluster returns the problem of a request that is meant for another cluster.
func (s *Server) checkCluster(h http.Header) *problem.Error {
	if ids := h[clusterHeader]; len(ids) == 0 || len(ids) == 1 && ids[0] == s.cluster() {
		return nil
	}
	return &problem.Error{
		Kind:   problem.NotFound,
		Detail: "this node does not belong to cluster " + quote(h.Get(clusterHeader)),
		Hint:   "send the request to a configured address, and check http.advertise of that cluster's nodes",
	}
}

func (r *Routing) emptyView(t sharding.TypeName) spec.RoutingView {
	return spec.RoutingView{
		Type: t, Shards: r.Shards, Nodes: []spec.OwnerView{}, Durable: r.Durable, KeySeparator: r.KeySeparator,
		Owners: []int{}, Epochs: []sharding.Epoch{}, Revision: r.Revision,
	}
}

func (r *Routing) view(t sharding.TypeName) spec.RoutingView {
	if r.Named {
		return r.namedView(t, "")
	}
	v, owners := r.emptyView(t), ownerIndexes{}
	v.Owners, v.Epochs = make([]int, r.Shards), make([]sharding.Epoch, r.Shards)
	for shard := range v.Owners {
		record := r.record(sharding.ShardID(shard))
		v.Owners[shard], v.Epochs[shard] = owners.add(&v, r.ownerView(record)), record.Epoch
	}
	return v
}

// ownerIndexes has the positions in the nodes of a view.
type ownerIndexes map[spec.OwnerView]int

// add lists an owner once, and returns its index, or -1 if it is zero.
func (indexes ownerIndexes) add(v *spec.RoutingView, owner spec.OwnerView) int {
	if owner.Name == "" {
		return -1
	}
	index, listed := indexes[owner]
	if !listed {
		index = len(v.Nodes)
		indexes[owner], v.Nodes = index, append(v.Nodes, owner)
	}
	return index
}

// ownerView is zero if the shard has no owner. It keeps a worker's address out of the field http, to which clients send
// messages with their token.
func (r *Routing) ownerView(record *protocol.ShardRecord) spec.OwnerView {
	name := r.owner(record)
	if r.Workers && name != "" {
		return spec.OwnerView{Name: name, Address: r.Addresses[record.Owner]}
	}
	return spec.OwnerView{Name: name, HTTP: r.HTTP[name]}
}

var unallocated protocol.ShardRecord

func (r *Routing) record(shard sharding.ShardID) *protocol.ShardRecord {
	if len(r.Pages) == 0 {
		return &unallocated
	}
	size := len(r.Pages[0])
	return &r.Pages[int(shard)/size][int(shard)%size]
}

// owner returns the worker or node that serves a shard. It is "" if there is none, or if a client could not be sent to
// that node. A node holds messages back while a shard starts or moves, but a worker would refuse them.
func (r *Routing) owner(record *protocol.ShardRecord) sharding.NodeID {
	serves := record.State == protocol.Homed || record.State == protocol.Moving
	if r.Workers {
		serves = record.State == protocol.Homed && !record.Starting && !record.Paused
	}
	if !serves || !r.Workers && r.HTTP[record.Owner.Node] == "" {
		return ""
	}
	return record.Owner.Node
}

// redirect is a problem that names the node to which the client should send the request.
type redirect struct {
	kind  problem.Kind // Moved or Ask
	shard sharding.ShardID
	to    spec.OwnerView
	epoch sharding.Epoch
}

func (r *redirect) Error() string {
	if r.kind == problem.Ask {
		return fmt.Sprintf("shard %d is being handed to node %s", r.shard, r.to.Name)
	}
	return fmt.Sprintf("shard %d is on node %s", r.shard, r.to.Name)
}

// check returns nil if this node should take a direct request for an entity. A nil Routing takes everything.
func (r *Routing) check(entity string) error {
	if r == nil {
		return nil
	}
	shard := sharding.ShardOfEntity(entity, r.KeySeparator, r.Shards)
	record := r.record(shard)
	if record.Owner.Node == r.Self {
		return nil
	}
	if record.State == protocol.Fenced {
		return &problem.Error{
			Kind:   problem.Unavailable,
			Detail: fmt.Sprintf("shard %d is being taken away from node %s", shard, record.Owner.Node),
		}
	}
	kind, to := problem.Moved, r.owner(record)
	if record.State == protocol.Moving && r.HTTP[record.Target.Node] != "" {
		kind, to = problem.Ask, record.Target.Node
	}
	if to == "" || r.HTTP[to] == r.HTTP[r.Self] { // this node, or one behind the same load balancer
		return nil
	}
	return &redirect{kind: kind, shard: shard, to: spec.OwnerView{Name: to, HTTP: r.HTTP[to]}, epoch: record.Epoch}
}

// directRouting returns the routing of a type if the request asks for redirects, and nil otherwise.
func (s *Server) directRouting(h http.Header, t sharding.TypeName) (*Routing, error) {
	values := h[routeHeader]
	if len(values) == 0 {
		return nil, nil
	}
	if len(values) > 1 || values[0] != "direct" {
		return nil, &problem.Error{
			Kind:   problem.BadRequest,
			Detail: "header " + routeHeader + " is " + quote(values[0]) + ": want direct, once",
			Hint:   "leave it out to have the request forwarded",
		}
	}
	r, err := s.node.Routing(t)
	if err != nil {
		return nil, s.withTypes(t, err)
	}
	if r.Workers { // they take no messages
		return nil, nil
	}
	if r.KeySeparator != "" && h.Get(keysHeader) == "" { // most of its requests would be redirected, for ever
		return nil, nil
	}
	return &r, nil
}
