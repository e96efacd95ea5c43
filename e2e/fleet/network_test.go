//go:build linux

package fleet

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"sync"

	"encoding/binary"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/droverhq/drover/internal/testkit/seeded"
)

const (
	bridgeAddress = "10.77.0.1"
	namespaceDir  = "/run/netns" // where ip looks for names
	clusterName   = "drover.test."
)

// ip runs commands of iproute2, one after the other.
func ip(commands ...string) error {
	for _, c := range commands {
		out, err := exec.Command("ip", strings.Fields(c)...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("ip %s: %w: %s", c, err, strings.TrimSpace(string(out)))
		}
	}
	return nil
}

var (
	plugging    sync.Mutex
	lastAddress = netip.MustParseAddr(bridgeAddress)
)

// plug makes a namespace with one interface on the bridge, and gives its address, which no other has had before.
func plug(namespace string) (netip.Addr, error) {
	plugging.Lock()
	defer plugging.Unlock()
	lastAddress = lastAddress.Next()
	port := "v" + strings.ReplaceAll(strings.TrimPrefix(lastAddress.String(), "10.77."), ".", "-")
	return lastAddress, ip(
		"netns add "+namespace,
		fmt.Sprintf("link add name %s type veth peer name eth0 netns %s", port, namespace),
		fmt.Sprintf("link set %s master br0 up", port),
		fmt.Sprintf("-n %s addr add %s/16 dev eth0", namespace, lastAddress),
		fmt.Sprintf("-n %s link set eth0 up", namespace),
		fmt.Sprintf("-n %s link set lo up", namespace),
	)
}

// unplug takes a namespace away, and with it the interface and the address. Who sends there gets no answer.
func unplug(namespace string) error { return ip("netns del " + namespace) }

// nameServer answers for the one name that all nodes join, as the DNS of a headless service does.
type nameServer struct {
	mu sync.Mutex
	up []netip.Addr
}

var names nameServer

// set says which addresses the name has from now on.
func (s *nameServer) set(up ...netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.up = up
}

// serve listens on the bridge, over UDP and TCP.
func (s *nameServer) serve() error {
	address := net.JoinHostPort(bridgeAddress, "53")
	packets, err := net.ListenPacket("udp", address)
	if err != nil {
		return err
	}
	streams, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	go func() {
		buffer := make([]byte, 1<<16)
		for {
			n, from, err := packets.ReadFrom(buffer)
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err != nil {
				continue
			}
			if answer, err := s.answer(buffer[:n], from.(*net.UDPAddr).AddrPort().Addr().Unmap()); err == nil {
				packets.WriteTo(answer, from)
			}
		}
	}()
	go func() {
		for {
			conn, err := streams.Accept()
			if err != nil {
				return
			}
			go s.stream(conn)
		}
	}()
	return nil
}

// stream answers one connection, on which each message follows its length.
func (s *nameServer) stream(conn net.Conn) {
	defer conn.Close()
	for {
		var length uint16
		if err := binary.Read(conn, binary.BigEndian, &length); err != nil {
			return
		}
		query := make([]byte, length)
		if _, err := io.ReadFull(conn, query); err != nil {
			return
		}
		answer, err := s.answer(query, conn.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap())
		if err != nil {
			return
		}
		if _, err := conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(answer))),
			answer...)); err != nil {
			return
		}
	}
}

// answer gives the addresses of the name in any order, to be kept by nobody. Other names do not exist.
func (s *nameServer) answer(query []byte, from netip.Addr) ([]byte, error) {
	var p dnsmessage.Parser
	head, err := p.Start(query)
	if err != nil {
		return nil, err
	}
	q, err := p.Question()
	if err != nil {
		return nil, err
	}
	known := strings.EqualFold(q.Name.String(), clusterName)
	reply := dnsmessage.Message{
		Header: dnsmessage.Header{
			ID:                 head.ID,
			Response:           true,
			Authoritative:      true,
			RecursionDesired:   head.RecursionDesired,
			RecursionAvailable: true,
		},
		Questions: []dnsmessage.Question{q},
	}
	if !known {
		reply.RCode = dnsmessage.RCodeNameError
	}
	if known && (q.Type == dnsmessage.TypeA || q.Type == dnsmessage.TypeALL) {
		s.mu.Lock()
		up := slices.Clone(s.up)
		s.mu.Unlock()
		seeded.Shuffle(len(up), func(i, j int) { up[i], up[j] = up[j], up[i] })
		for _, a := range up {
			if *easy && a == from {
				continue
			}
			reply.Answers = append(reply.Answers, dnsmessage.Resource{
				Header: dnsmessage.ResourceHeader{Name: q.Name, Type: dnsmessage.TypeA, Class: dnsmessage.ClassINET},
				Body:   &dnsmessage.AResource{A: a.As4()},
			})
		}
	}
	return reply.Pack()
}
