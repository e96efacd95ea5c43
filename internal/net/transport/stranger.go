package transport

import (
	"context"

	"github.com/droverhq/drover/sharding"
)

// AskStranger makes one call to a node that may belong to another cluster, on a connection of its own. Both sides
// prove who they are as always, and have one cluster label; only the cluster's ID is left out: this node presents
// itself as one that has none yet. The peer that is returned is the one that has answered.
func (t *Transport) AskStranger(ctx context.Context, to Target, method string, body []byte) (Peer, []byte, error) {
	id := t.identity()
	id.self.clusterID = sharding.Incarnation{}
	c, answer, err := t.callOnce(ctx, &id, to, method, body)
	if c == nil {
		return Peer{}, nil, err
	}
	return c.peer, answer, err
}

// callOnce makes one call on a connection of its own. It returns that connection, closed, if the call was sent.
func (t *Transport) callOnce(
	ctx context.Context, id *identity, to Target, method string, body []byte,
) (*conn, []byte, error) {
	c, err := t.connect(ctx, id, to.Addr, Call, to.Member)
	if err != nil {
		return nil, nil, err
	}
	c.set = &t.conns
	if err := t.conns.add(c); err != nil {
		c.Close()
		return nil, nil, err
	}
	client, err := t.grpc.calls(c)
	if err != nil {
		c.Close()
		return nil, nil, err
	}
	defer client.close()
	answer, err := client.call(ctx, method, body)
	return c, answer, err
}
