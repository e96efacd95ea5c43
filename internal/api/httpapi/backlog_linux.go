package httpapi

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// backlogWait returns how long ago a connection that was just accepted has last received data, or 0 if that is unknown.
func backlogWait(c net.Conn) (wait time.Duration) {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return 0
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Control(func(fd uintptr) { // if it fails, so does the first read
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil && info.Bytes_received > 0 { // otherwise it is the age of the connection
			wait = time.Duration(info.Last_data_recv) * time.Millisecond
		}
	})
	return wait
}
