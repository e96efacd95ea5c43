package gossip

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

// PortError says that something else than gossip answers at a join address.
type PortError struct {
	Address string
	Found   string
}

// Error names the address and the next step.
func (e *PortError) Error() string {
	return fmt.Sprintf("%s is not a gossip port, it is %s: set gossip.join to the other node's gossip.bind",
		e.Address, e.Found)
}

// trouble recognises what a failed join means; its causes come as memberlist's text. Nil: nothing that is known.
func (c *Cluster) trouble(ctx context.Context, address string, err error) error {
	text := strings.ToLower(err.Error())
	// Only gossip answers with an encrypted message. A probe would make it log that this node has no key.
	if strings.Contains(text, undecryptable) {
		return &KeyError{Address: address, Detail: "none of this node's keys decrypts its reply"}
	}
	for _, sign := range []struct{ says, detail string }{
		{"encryption is not configured", "it encrypts, we do not"},
		{"is not encrypted", "we encrypt, it does not"},
		{"invalid msgtype", ""},
		{"eof", ""},
		{"reset by peer", ""},
	} {
		if !strings.Contains(text, sign.says) {
			continue
		}
		// An answer that is none of gossip's may look like one in another key.
		if found := c.speaks(ctx, address); found != "" {
			return &PortError{Address: address, Found: found}
		}
		if sign.detail != "" {
			return &KeyError{Address: address, Detail: sign.detail}
		}
	}
	return nil
}

// probeFor bounds what a port is asked.
const probeFor = time.Second

// speaks says what is at an address, if it is one of the other ports of a node:
// HTTP answers a request, the transport names its protocol in its refusal.
func (c *Cluster) speaks(ctx context.Context, address string) string {
	if _, _, err := net.SplitHostPort(address); err != nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, probeFor)
	defer cancel()
	conn, err := c.cfg.Network.Dial(ctx, address)
	if err != nil {
		return ""
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline()
	if conn.SetDeadline(deadline) != nil {
		return ""
	}
	if _, err := conn.Write([]byte("GET /healthz HTTP/1.0\r\n\r\n")); err != nil {
		return ""
	}
	head := make([]byte, len("HTTP/"))
	n, err := io.ReadAtLeast(conn, head, 1)
	if err != nil {
		return ""
	}
	switch {
	case strings.HasPrefix("HTTP/", string(head[:n])):
		return "an HTTP port ([http] address)"
	case head[0] == transportRefusal:
		return "a transport port ([transport] bind)"
	case head[0] == tlsAlert:
		return "a TLS port (such as [transport] bind with [tls])"
	}
	return ""
}

// First bytes of what the other ports answer to a request that is not theirs.
const (
	transportRefusal = 5
	tlsAlert         = 0x15
)
