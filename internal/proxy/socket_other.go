//go:build !unix

package proxy

import "net"

// unbufferedReader returns nil, since this system cannot wait for bytes without a buffer.
func unbufferedReader(net.Conn) func() ([]byte, error) { return nil }
