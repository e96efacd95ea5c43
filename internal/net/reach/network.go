package reach

import (
	"context"
	"net"
	"time"
)

// Network opens sockets. Tests in virtual time replace the operating system's with one in memory.
type Network interface {
	// Listen listens for TCP connections. Port 0 takes a free port.
	Listen(ctx context.Context, address string) (net.Listener, error)
	// ListenPacket opens a UDP socket.
	ListenPacket(ctx context.Context, address string) (net.PacketConn, error)
	// Dial opens a TCP connection. ctx applies only until it is established.
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// OS is the network of the operating system.
var OS Network = osNetwork{}

type osNetwork struct{}

func (osNetwork) Listen(ctx context.Context, address string) (net.Listener, error) {
	return new(net.ListenConfig).Listen(ctx, "tcp", address)
}

func (osNetwork) ListenPacket(ctx context.Context, address string) (net.PacketConn, error) {
	return new(net.ListenConfig).ListenPacket(ctx, "udp", address)
}

func (osNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// DialTimeout is n.Dial with a timeout. Zero means none.
func DialTimeout(ctx context.Context, n Network, address string, timeout time.Duration) (net.Conn, error) {
	if timeout != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	return n.Dial(ctx, address)
}
