package node

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"

	"github.com/droverhq/drover/internal/net/reach"
)

// listener is where one of the node's parts listens, and what the others are told of it.
type listener struct {
	bind string // host:port, without a name
	told string // see package reach; empty: where it listens
}

// listener resolves what the configuration says of one: key is that of its bind, for messages. Where a listener is
// bound to all addresses and the configuration advertises none, the machine's own is chosen, and the log says
// which.
func (n *Node) listener(ctx context.Context, key, bind, advertise string) (l listener, err error) {
	if l.bind, err = reach.Listen(ctx, cmp.Or(n.opts.resolver, reach.Default), bind); err != nil {
		return l, fmt.Errorf("%s = %q: %w", key, bind, err)
	}
	l.told, err = reach.Advertise(advertise, l.bind, func(v6 bool) (netip.Addr, error) {
		m, err := reach.ThisMachine()
		if err != nil {
			return netip.Addr{}, err
		}
		ip, err := m.Pick(v6)
		if err == nil {
			level := slog.LevelInfo
			if ip.IsLoopback() { // no other machine reaches that
				level = slog.LevelWarn
			}
			n.log.Log(ctx, level, "a listener is bound to all interfaces; advertising this address",
				"key", key, "bind", bind, "told", ip, "hint",
				"set advertise in the same section if other nodes use another address")
		}
		return ip, err
	})
	if err != nil {
		return l, fmt.Errorf("%s = %q: %w: set advertise in the same section", key, bind, err)
	}
	return l, nil
}
