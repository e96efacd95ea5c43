package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"
)

// etcdQuota is 32 GiB. Nothing compacts old revisions, so a long run would fill the default of 2 GiB.
const etcdQuota = "34359738368"

// etcdCluster is three etcd members with otherwise default settings. Callers share one gRPC connection, as in etcd's
// own client, and write to the leader, which saves etcd the forwarding.
type etcdCluster struct {
	servers
	workload
	addresses []string // for clients, by member
	conns     []*grpc.ClientConn
	leader    int // as of the last call of healthy
}

func etcdEntrants(w workload) ([]*entrant, error) {
	text, err := output("etcd", "--version")
	if err != nil {
		return nil, leftOut("etcd", "etcd", err)
	}
	version, _, _ := strings.Cut(strings.TrimPrefix(text, "etcd Version: "), "\n")
	grpcSide := entrant{
		deployment: &etcdCluster{workload: w}, name: "etcd, 3 members", system: "etcd",
		standbys: clusterSize - 1, version: version,
		ack: "fsync on 2 of 3 members, and the leader has applied it",
	}
	httpSide := grpcSide
	httpSide.deployment, httpSide.name = &etcdGateway{etcdCluster: etcdCluster{workload: w}}, "etcd, HTTP gateway"
	return []*entrant{&grpcSide, &httpSide}, nil
}

// etcdGateway is an etcdCluster whose callers each have an HTTP connection to the leader's JSON gateway.
type etcdGateway struct {
	etcdCluster
	members [clusterSize]connections
}

func (c *etcdGateway) start(dir string) error {
	err := c.etcdCluster.start(dir)
	for i, address := range c.addresses {
		c.members[i].address = address
	}
	return err
}

func (c *etcdGateway) write(caller, key int) error {
	return c.post(caller, "put", map[string][]byte{"key": []byte(counterID(key)), "value": []byte(c.nextValue())})
}

func (c *etcdGateway) read(caller, key int) error {
	return c.post(caller, "range", map[string][]byte{"key": []byte(counterID(key))})
}

func (c *etcdGateway) post(caller int, method string, request map[string][]byte) error {
	body, _ := json.Marshal(request) // bytes always encode
	conn, err := c.members[c.leader].of(caller)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(conn, "POST /v3/kv/%s HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: %d\r\n\r\n%s",
		method, len(body), body)
	if err != nil {
		return err
	}
	return conn.answer()
}

// putRequest encodes an etcdserverpb.PutRequest (key = 1, value = 2) as the unknown fields of an empty message, which
// avoids a dependency on etcd's modules.
func putRequest(key, value string) *emptypb.Empty {
	fields := protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), key)
	fields = protowire.AppendString(protowire.AppendTag(fields, 2, protowire.BytesType), value)
	request := &emptypb.Empty{}
	request.ProtoReflect().SetUnknown(fields)
	return request
}

func (c *etcdCluster) start(dir string) error {
	addresses, err := freeAddresses(2 * clusterSize)
	if err != nil {
		return err
	}
	c.addresses = addresses[:clusterSize]
	peers := addresses[clusterSize:]
	var members []string
	for i, peer := range peers {
		members = append(members, fmt.Sprintf("n%d=http://%s", i, peer))
	}
	// The default backoff would delay the connection to a restarted member.
	reconnect := grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: askTimeout}
	reconnect.Backoff.MaxDelay = time.Second
	for i, address := range c.addresses {
		name, client, peer := fmt.Sprint("n", i), "http://"+address, "http://"+peers[i]
		own := filepath.Join(dir, name)
		if err := c.launchAt([]string{address, peers[i]}, own+".log", "etcd", "--name", name, "--data-dir", own,
			"--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--quota-backend-bytes", etcdQuota, "--initial-cluster", strings.Join(members, ",")); err != nil {
			return err
		}
		conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithNoProxy(),
			grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithConnectParams(reconnect))
		if err != nil {
			return err
		}
		c.conns = append(c.conns, conn)
	}
	return nil
}

func (c *etcdCluster) stop() {
	for _, conn := range c.conns {
		_ = conn.Close() // fails only if it is closed
	}
	c.servers.stop()
}

func (c *etcdCluster) nextValue() string {
	if c.size == 0 {
		return "12345678"
	}
	return c.value()
}

func (c *etcdCluster) put(ctx context.Context, member, key int) error {
	request := putRequest(counterID(key), c.nextValue())
	return c.conns[member].Invoke(ctx, "/etcdserverpb.KV/Put", request, &emptypb.Empty{})
}

func (c *etcdCluster) write(_, key int) error {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	return c.put(ctx, c.leader, key)
}

// read sends an etcdserverpb.RangeRequest (key = 1), which is linearizable by default.
func (c *etcdCluster) read(_, key int) error {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	id := counterID(key)
	var request, response emptypb.Empty
	request.ProtoReflect().SetUnknown(protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), id))
	if err := c.conns[c.leader].Invoke(ctx, "/etcdserverpb.KV/Range", &request, &response); err != nil {
		return err
	}
	if !bytes.Contains(response.ProtoReflect().GetUnknown(), []byte(id)) {
		return fmt.Errorf("the key %s is missing", id)
	}
	return nil
}

// healthy finds the leader, and writes through every member. A member replies once it has applied the write, and with
// it all earlier ones.
func (c *etcdCluster) healthy() error {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	leader := -1
	for i, address := range c.addresses {
		if err := c.put(ctx, i, 0); err != nil {
			return c.servers[i].explain(err)
		}
		m, err := scrape(address)
		if err != nil {
			return err
		}
		if m["etcd_server_is_leader"] == 1 {
			leader = i
		}
	}
	if leader < 0 {
		return errors.New("there is no leader")
	}
	c.leader = leader
	return nil
}
