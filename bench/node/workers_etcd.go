package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"
)

// idleLeases returns the percent of a core that three etcd members use for idle clients, which are spread over them.
func idleLeases(dir string, clients int, span time.Duration) (float64, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return 0, err
	}
	var c etcdCluster
	defer c.stop()
	if err := c.start(dir); err != nil {
		return 0, fmt.Errorf("%w: install etcd, or leave it out with -only drover", err)
	}
	if err := await(0, c.healthy); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	joining := make(chan struct{}, 64)
	for i := range clients {
		joining <- struct{}{}
		go func() { cancel(keepLease(ctx, c.addresses[i%clusterSize], i+1, func() { <-joining })) }()
	}
	err := await(workerLease/2, func() error { return errors.Join(context.Cause(ctx), c.hasLeases(clients)) })
	if err != nil {
		return 0, err
	}
	before := c.processorTime()
	time.Sleep(span)
	used := c.processorTime() - before
	return 100 * used.Seconds() / span.Seconds(), errors.Join(context.Cause(ctx), c.hasLeases(clients))
}

// hasLeases returns nil if each client has a watch, and no lease has expired.
func (c *etcdCluster) hasLeases(clients int) error {
	var watches, expired float64
	for _, address := range c.addresses {
		m, err := scrape(address)
		if err != nil {
			return err
		}
		watches += m["etcd_debugging_mvcc_watcher_total"]
		expired += m["etcd_debugging_server_lease_expired_total"]
	}
	if int(watches) != clients || expired > 0 {
		return fmt.Errorf("etcd has %g of %d watches, and %g leases have expired", watches, clients, expired)
	}
	return nil
}

// keepLease is a client with its own connection. It puts a key under a lease, watches the key, calls joined, and renews
// the lease three times as often as it lasts, as etcd's own client does. It returns only with an error.
func keepLease(ctx context.Context, address string, id int, joined func()) error {
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithNoProxy(),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		joined()
		return err
	}
	defer conn.Close()
	renewals, err := beginLease(ctx, conn, id)
	joined()
	for pause := rand.N(workerLease / 3); err == nil; pause = workerLease / 3 {
		time.Sleep(pause)
		if err = renewals.SendMsg(protoMessage(numberField(1, id))); err == nil {
			err = renewals.RecvMsg(&emptypb.Empty{})
		}
	}
	return err
}

// beginLease sends a LeaseGrantRequest (TTL = 1, ID = 2), a PutRequest (key = 1, lease = 3) and a WatchRequest
// (create_request = 1, with key = 1). It returns the stream for LeaseKeepAliveRequests (ID = 1).
func beginLease(ctx context.Context, conn *grpc.ClientConn, id int) (grpc.ClientStream, error) {
	key, both := bytesField(1, fmt.Append(nil, "w", id)), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	grant := protoMessage(numberField(1, int(workerLease.Seconds())), numberField(2, id))
	if err := conn.Invoke(ctx, "/etcdserverpb.Lease/LeaseGrant", grant, &emptypb.Empty{}); err != nil {
		return nil, err
	}
	put := protoMessage(key, numberField(3, id))
	if err := conn.Invoke(ctx, "/etcdserverpb.KV/Put", put, &emptypb.Empty{}); err != nil {
		return nil, err
	}
	watch, err := conn.NewStream(ctx, both, "/etcdserverpb.Watch/Watch")
	if err != nil {
		return nil, err
	}
	create := protoMessage(bytesField(1, key))
	if err := errors.Join(watch.SendMsg(create), watch.RecvMsg(&emptypb.Empty{})); err != nil {
		return nil, err
	}
	return conn.NewStream(ctx, both, "/etcdserverpb.Lease/LeaseKeepAlive")
}

func numberField(field protowire.Number, n int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(nil, field, protowire.VarintType), uint64(n))
}

func bytesField(field protowire.Number, b []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, field, protowire.BytesType), b)
}

// protoMessage has the fields as unknown ones, like putRequest.
func protoMessage(fields ...[]byte) *emptypb.Empty {
	m := &emptypb.Empty{}
	m.ProtoReflect().SetUnknown(slices.Concat(fields...))
	return m
}
