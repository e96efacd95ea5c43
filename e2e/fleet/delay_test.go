//go:build linux

package fleet

import (
	"fmt"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// delayLinks delays every packet between two nodes until the test ends. Not every kernel has netem, so the nodes route
// to each other through TUN devices, and this process carries the packets.
func (c *serviceCluster) delayLinks(delay time.Duration) {
	devices := map[netip.Addr]*os.File{}
	var carriers sync.WaitGroup
	c.t.Cleanup(carriers.Wait)
	for _, m := range c.nodes {
		devices[m.address] = m.addTUN()
	}
	type packet struct {
		due  time.Time
		data []byte
	}
	for _, device := range devices {
		queue := make(chan packet, 1<<14)
		carriers.Go(func() {
			defer close(queue)
			for {
				data := make([]byte, 1500)
				n, err := device.Read(data)
				if err != nil {
					return
				}
				if n >= 20 && data[0]>>4 == 4 { // IPv4
					queue <- packet{time.Now().Add(delay), data[:n]}
				}
			}
		})
		carriers.Go(func() {
			for p := range queue {
				<-time.After(time.Until(p.due))
				if to := devices[netip.AddrFrom4([4]byte(p.data[16:20]))]; to != nil {
					to.Write(p.data)
				}
			}
		})
	}
	for _, m := range c.nodes {
		for _, peer := range c.except(m) {
			require.NoError(c.t,
				ip(fmt.Sprintf("-n %s route add %s dev tun-%[1]s src %[3]s", m.name, peer.address, m.address)))
		}
	}
}

// addTUN gives the machine a device named tun-NAME, and returns its other end.
func (m *machine) addTUN() *os.File {
	t, name := m.f.t, "tun-"+m.name
	request, err := unix.NewIfreq(name)
	require.NoError(t, err)
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	require.NoError(t, err)
	err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request) // before Go polls the file
	device := os.NewFile(uintptr(fd), name)
	t.Cleanup(func() { device.Close() })
	require.NoError(t, err)
	require.NoError(t, ip("link set "+name+" netns "+m.name, "-n "+m.name+" link set "+name+" txqueuelen 10000 up"))
	return device
}
