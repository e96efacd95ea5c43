package node

import (
	"context"
	"fmt"

	"github.com/droverhq/drover/internal/transport"
)

// The calls between nodes; internal/swap has those about strategies. Names are part of the wire: they are never
// reused.
const (
	callReady      = "raft.ready/1" // index → readiness
	callShardStats = "shards/1"     // type → []shardStats
	callShard      = "shard/1"      // typeShard → shardHolds; to the shard's owner
	callExplain    = "explain/1"    // typeShard → explanation; to the leader
	callEvents     = "events/1"     // the ID of an event → events.Page, in JSON; to a raft server
	callLoad       = "load/1"       // nothing → httpapi.LoadView, in JSON; to the leader
	callOperate    = "operate/1"    // operation → index; to the leader
	callElectorate = "electorate/1" // nothing → electorate; to a raft server
	callYield      = "yield/1"      // nothing → electorate; to the leader, from a node that ends
	callFounding   = "founding/1"   // founding.Message → nothing; among coordinators
	callFormer     = "former/1"     // a name, or nothing for the caller's own → formerMember
	callMailboxes  = "mailboxes/1"  // nothing → how many messages the node's routees have yet
	callUpgrade    = "upgrade/1"    // nothing → upgradeRecord; to the leader
	callActivate   = "activate/1"   // nothing → upgradeRecord; to the leader, which first activates the next version
	callSettings   = "settings/1"   // nothing → lease_ttl of the node's file, in ms
	callJoins      = "joins/1"      // nothing → []replica.Progress
	callStuck      = "stuck/1"      // entityadmin.Query → entityadmin.Summary
)

// answer answers one kind of call. The error of a call keeps its kind on its way back if it is a problem.
type answer func(ctx context.Context, from transport.Peer, body []byte) ([]byte, error)

// callTable lists the calls that this node answers. To add one, write a file with its name, what travels and the
// function that answers it, and add that function here. What only the leader can answer gives errNotLeader elsewhere.
func (n *Node) callTable() map[string]answer {
	return map[string]answer{
		callReady:      n.serveReady,
		callShardStats: n.serveShardStats,
		callShard:      reading(n.serveShard),
		callExplain:    reading(n.serveExplain),
		callEvents:     n.serveEvents,
		callLoad:       n.serveLoad,
		callOperate:    reading(n.serveOperation),
		callElectorate: n.serveElectorate,
		callYield:      n.serveYield,
		callFounding:   reading(n.serveFounding),
		callFormer:     n.serveFormer,
		callMailboxes:  n.serveMailboxes,
		callUpgrade:    n.serveUpgrade,
		callActivate:   n.serveActivate,
		callSettings:   n.serveSettings,
		callJoins:      n.serveJoins,
		callStuck:      reading(n.serveStuck),

		callSurvey:      n.serveSurvey,
		callRestore:     reading(n.serveRestore),
		callBackupShard: reading(n.serveBackupShard),
	}
}

// reading is for a call whose body is CBOR.
func reading[T any](serve func(context.Context, transport.Peer, T) ([]byte, error)) answer {
	return func(ctx context.Context, from transport.Peer, body []byte) ([]byte, error) {
		var request T
		if err := callDecoding.Unmarshal(body, &request); err != nil {
			return nil, fmt.Errorf("the call cannot be read: %w", err)
		}
		return serve(ctx, from, request)
	}
}
