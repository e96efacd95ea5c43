//go:build !linux

package httpapi

import (
	"net"
	"time"
)

// backlogWait returns 0, because only Linux is asked how long a connection has waited.
func backlogWait(net.Conn) time.Duration { return 0 }
