package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/reach"
	"github.com/droverhq/drover/sharding"
)

// checkPlace says what on this machine would keep a node from starting: its data_dir, and the addresses that it
// listens on. Where the node runs already, which the lock of its data_dir tells, its ports are its own.
func checkPlace(ctx context.Context, c *config.Config) (warnings []string) {
	runs, err := datadir.Check(c.DataDir, sharding.NodeID(c.Name))
	if err != nil {
		warnings = append(warnings, "a node could not start on this machine now: "+err.Error())
	}
	for _, l := range []struct{ key, network, address string }{
		{"gossip.bind", "udp", c.Gossip.Bind},
		{"gossip.bind", "tcp", c.Gossip.Bind},
		{"transport.bind", "tcp", c.Transport.Bind},
		{"http.address", "tcp", c.HTTP.Address},
	} {
		err := canListen(ctx, l.network, l.address)
		if err == nil || runs && reach.InUse(err) {
			continue
		}
		text := fmt.Sprintf("a node could not start on this machine now: %s = %q: %v", l.key, l.address, err)
		if !slices.Contains(warnings, text) {
			warnings = append(warnings, text)
		}
	}
	return warnings
}

// checkCopy returns the error with which a node would refuse its data_dir as a copy.
func checkCopy(ctx context.Context, c *config.Config) (*datadir.CopyError, bool) {
	bind, err := reach.Listen(ctx, reach.Default, c.Transport.Bind)
	if err != nil {
		return nil, false // checkPlace reports it
	}
	advertised, err := reach.Advertise(c.Transport.Advertise, bind, func(v6 bool) (netip.Addr, error) {
		m, err := reach.ThisMachine()
		if err != nil {
			return netip.Addr{}, err
		}
		return m.Pick(v6)
	})
	if err != nil {
		return nil, false
	}
	err = datadir.CheckSettings(c.DataDir, sharding.NodeID(c.Name), datadir.Settings{
		Cluster: c.Cluster, Join: c.Gossip.Join, Address: reach.WithPort(advertised, bind),
	})
	return errors.AsType[*datadir.CopyError](err)
}

// canListen listens for a moment.
func canListen(ctx context.Context, network, address string) error {
	var lc net.ListenConfig
	if network == "udp" {
		conn, err := lc.ListenPacket(ctx, network, address)
		if err != nil {
			return err
		}
		return conn.Close()
	}
	l, err := lc.Listen(ctx, network, address)
	if err != nil {
		return err
	}
	return l.Close()
}
