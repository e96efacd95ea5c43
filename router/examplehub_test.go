package router_test

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/droverhq/drover/router"
	"github.com/droverhq/drover/sharding"
)

// startExampleHub returns the hub of a cluster that has only the node "a". These tests may not import package node.
func startExampleHub() (hub *router.Hub, stop func()) {
	self, sender, start := sharding.Member{Node: "a"}, &selfSender{}, time.Now()
	sender.hub = router.NewHub(router.Config{
		Self: self, Sender: sender, Logger: slog.New(slog.DiscardHandler), DeadLetter: func(router.DeadLetter) {},
		Now: func() sharding.Instant { return sharding.Instant(time.Since(start)) },
	})
	sender.hub.SetMembers([]router.Member{{Member: self}})
	return sender.hub, func() { _ = sender.hub.Close(context.Background()) }
}

// selfSender delivers every frame to its own hub.
type selfSender struct{ hub *router.Hub }

func (s *selfSender) Send(to sharding.Member, head, payload []byte) error {
	return s.hub.Handle(to, slices.Concat(head, payload))
}

func (s *selfSender) SendNow(to sharding.Member, head, payload []byte) error {
	return s.Send(to, head, payload)
}
