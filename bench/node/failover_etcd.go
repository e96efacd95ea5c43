package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"
)

// keys omits key 0, which healthy writes.
func (c *etcdCluster) keys() (all []int) {
	for i := range failoverWriters {
		all = append(all, i+1)
	}
	return all
}

func (c *etcdCluster) victim(leader bool) (victim, error) {
	member := c.leader
	if !leader {
		member = (member + 1) % clusterSize
	}
	return victim{server: c.servers[member], keys: c.keys()}, nil
}

// increment puts a key, through one member after the other, and returns its version. A retry may be applied as well as
// the attempt before it, so the version can grow by more than one.
func (c *etcdCluster) increment(key int, had int64) (int64, error) {
	const prevKVWanted, prevKV, kvVersion = 4, 2, 4 // fields of PutRequest, PutResponse and KeyValue
	var attempts, version atomic.Int64
	err := firstSuccess(func(ctx context.Context) error {
		request, response := putRequest(counterID(key), "12345678"), &emptypb.Empty{}
		fields := protowire.AppendTag(request.ProtoReflect().GetUnknown(), prevKVWanted, protowire.VarintType)
		request.ProtoReflect().SetUnknown(protowire.AppendVarint(fields, 1))
		member := (key + int(attempts.Add(1))) % clusterSize
		if err := c.conns[member].Invoke(ctx, "/etcdserverpb.KV/Put", request, response); err != nil {
			return err
		}
		previous, _ := protowire.ConsumeBytes(protoField(response.ProtoReflect().GetUnknown(), prevKV))
		before, _ := protowire.ConsumeVarint(protoField(previous, kvVersion))
		version.Store(int64(before) + 1) //nolint:gosec // an int64 in the protocol
		return nil
	}, patient)
	if err == nil && version.Load() <= had {
		err = fmt.Errorf("key %s has version %d after version %d", counterID(key), version.Load(), had)
	}
	return version.Load(), err
}

// protoField returns the encoded value of a field, or nil.
func protoField(message []byte, want protowire.Number) []byte {
	for {
		number, _, size := protowire.ConsumeField(message)
		if size < 0 {
			return nil
		}
		if number == want {
			return message[protowire.SizeTag(number):size]
		}
		message = message[size:]
	}
}

// firstSuccess returns once a write is acknowledged. Attempts start at a fixed interval and overlap, so that
// one which hangs on the dead server does not add a client timeout to the result.
func firstSuccess(write func(context.Context) error, limit time.Duration) error {
	const interval, timeout = writerPace, time.Second
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	results, ticker := make(chan error), time.NewTicker(interval)
	defer ticker.Stop()
	attempt := func() {
		once, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		err := write(once)
		select {
		case results <- err:
		case <-ctx.Done():
		}
	}
	wg.Go(attempt)
	for last := context.DeadlineExceeded; ; {
		select {
		case <-ticker.C:
			wg.Go(attempt)
		case last = <-results:
			if last == nil {
				return nil
			}
		case <-ctx.Done():
			return fmt.Errorf("no write was acknowledged in %s: %w", limit, last)
		}
	}
}
