package node

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/droverhq/drover/internal/events"
	"github.com/droverhq/drover/internal/problem"
	"github.com/droverhq/drover/internal/transport"
	"github.com/droverhq/drover/sharding"
)

// Events implements httpapi.Watcher. A node without the log asks the leader, and then each other raft server.
func (a api) Events(ctx context.Context, after events.ID) (events.Page, error) {
	n := a.n
	if n.plane != nil {
		return n.history.After(after), nil
	}
	var servers []sharding.Member
	if leader, _ := n.data.Leader(); n.hasLeader() {
		servers = append(servers, leader)
	}
	for _, m := range n.peers.Others() {
		if !m.Server.IsZero() && !slices.Contains(servers, m.Identity()) {
			servers = append(servers, m.Identity())
		}
	}
	for _, server := range servers {
		var page events.Page
		if n.askView(ctx, server, callEvents, []byte(after.String()), &page) && !slices.Contains(page.Events, nil) {
			return page, nil
		}
	}
	return events.Page{}, &problem.Error{
		Kind:   problem.Unavailable,
		Detail: "this node keeps no events, and no coordinator tells them",
		Hint:   "see whether a coordinator is up, and runs this release: drover cluster members",
	}
}

func (n *Node) serveEvents(_ context.Context, _ transport.Peer, last []byte) ([]byte, error) {
	if n.plane == nil {
		return nil, errors.New("this node is no coordinator, and keeps no events")
	}
	after, err := events.ParseID(string(last))
	if err != nil {
		return nil, err
	}
	return json.Marshal(n.history.After(after))
}

// askView asks a node for something that travels as HTTP shows it. It is false if the node does not tell in time.
func (n *Node) askView(ctx context.Context, of sharding.Member, method string, body []byte, view any) bool {
	ctx, cancel := context.WithTimeout(ctx, statsPatience)
	defer cancel()
	text, err := n.callMember(ctx, of, method, body)
	if err == nil {
		err = json.Unmarshal(text, view)
	}
	if err != nil {
		n.log.Debug("a node did not answer", "of", of, "call", method, "error", err)
	}
	return err == nil
}
