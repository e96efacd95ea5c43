package main

import (
	"fmt"
	"net/http"
	"path/filepath"
)

// A chat room takes a counter's messages: each add appends 200 bytes to its log, and its value is their number.

var (
	chat = counterSide("TypeScript chat", "node", func(b *testbed) (string, error) {
		return httpKeys(b.serve(nil, "node", filepath.Join(b.root, "sdk", "typescript", "bench", "chat.js")))
	})
	longChat = &side{
		name: "chat after a million entries", ack: droverAck, installed: chat.installed, start: startLongChat,
	}
	workerdChat = &side{name: "workerd chat", ack: workerd.ack, installed: workerd.installed, start: startWorkerdChat}
)

// startLongChat uses a node of its own, so that the other side's store stays small.
func startLongChat(b *testbed, r *runner) (err error) {
	r.nodes, err = b.cluster(r.name, 1, func(b *testbed) (string, error) {
		return httpKeys(b.serve(nil, "node", filepath.Join(b.root, "sdk", "typescript", "bench", "chat.js")))
	})
	if err != nil {
		return err
	}
	address := r.nodes.nodes[0].http
	r.overHTTP(address, entityPath)
	const entries, perTurn = 1_000_000, 5000
	err = await(0, r.verify)
	for n := 0; n < entries && err == nil; n += perTurn {
		_, err = send(http.MethodPost, address, entityPath(r.first, ""), fmt.Sprintf(`{"fill":%d}`, perTurn))
	}
	return err
}

func startWorkerdChat(b *testbed, r *runner) error {
	if err := startWorkerd(b, r); err != nil {
		return err
	}
	r.overHTTP(r.web.address, func(room int, _ string) string { return "/chat/" + counterID(room) })
	return nil
}
