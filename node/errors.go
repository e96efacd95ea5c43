package node

import (
	"errors"
	"fmt"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/cluster/membership"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/sharding"
)

// RefusedError says that the coordinator refuses this node's region, so that the node cannot run as configured.
type RefusedError struct {
	Type   sharding.TypeName
	Code   string
	Detail string
}

// Error gives the coordinator's words.
func (e *RefusedError) Error() string {
	if e.Type == "" {
		return "the cluster refuses this node: " + e.Detail
	}
	return fmt.Sprintf("the cluster refuses type %q of this node: %s", e.Type, e.Detail)
}

// Hint gives the next step, where Error does not.
func (e *RefusedError) Hint() string {
	if e.Code == "wire_version" {
		return membership.UpgradeHint
	}
	return ""
}

// SecondClusterError says that this node has founded a cluster beside the one that it was a member of, as its disk
// was lost.
type SecondClusterError struct {
	Node       sharding.NodeID // this one
	Ours       sharding.Incarnation
	Its        sharding.Incarnation
	Member     sharding.NodeID // of the cluster that stands
	MemberAddr string          // of its gossip
}

// Error says what happened.
func (e *SecondClusterError) Error() string { return (*membership.DuplicateClusterError)(e).Error() }

// Hint gives the next step.
func (e *SecondClusterError) Hint() string { return (*membership.DuplicateClusterError)(e).Hint() }

// NotAcceptedError says that the nodes which this one was told to join refuse its connections, or it theirs: their
// use of TLS, keys or cluster differ, or their releases are too far apart. Gossip may still work between such nodes,
// and nothing else does. A rejected certificate does not cause it: the node then waits for a reload.
type NotAcceptedError struct {
	Node    sharding.NodeID // one of those that refuse
	Address string          // of its transport
	Err     error           // a transport.HandshakeError
}

// Error names the node and the reason.
func (e *NotAcceptedError) Error() string {
	why := e.Err.Error()
	if h, ok := errors.AsType[*transport.HandshakeError](e.Err); ok {
		why = fmt.Sprintf("%v (%s)", h.Err, h.Reason)
		if h.Remote {
			why = "in its words " + why
		}
	}
	return fmt.Sprintf("this node cannot join: it and node %q at %s, found through gossip.join, do not accept each "+
		"other's connections: %s", e.Node, e.Address, why)
}

func (e *NotAcceptedError) Unwrap() error { return e.Err }

// Hint gives the next step.
func (e *NotAcceptedError) Hint() string {
	h, ok := errors.AsType[*transport.HandshakeError](e.Err)
	if !ok {
		return ""
	}
	switch h.Reason {
	case transport.ReasonMode:
		return "configure [tls] and gossip.keys alike on all nodes of a cluster"
	case transport.ReasonVersion:
		return membership.UpgradeHint
	case transport.ReasonKey:
		return "set the same gossip.keys or gossip.keys_file contents on all nodes"
	}
	return "correct gossip.join or cluster; if this node is to join that cluster, move its data_dir away first, " +
		"and keep it until you are sure that you do not need its data"
}

// IsConfig says whether an error of Run comes from what the user configured, for the exit code.
func IsConfig(err error) bool {
	var refused *RefusedError
	var strategy *StrategyError
	var service *serviceError
	var certificate *TLSError
	var misfit *NotAcceptedError
	var key *gossip.KeyError
	var other *gossip.OtherClusterError
	var second *SecondClusterError
	var invalid config.Errors
	return errors.As(err, &refused) || errors.As(err, &strategy) || errors.As(err, &certificate) ||
		errors.As(err, &misfit) || errors.As(err, &key) || errors.As(err, &other) || errors.As(err, &second) ||
		errors.As(err, &service) || errors.As(err, &invalid) || errors.As(err, new(httpsError)) ||
		errors.As(err, new(*datadir.CopyError)) || errors.As(err, new(*membership.OlderNodesError))
}
