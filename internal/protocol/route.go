package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

// Route carries a message to the routee that the receiver has under a path,
// over the data connection. There is one way: nobody forwards it.
type Route struct {
	Path     string
	Ask      uint64 // correlation id at the sender; 0 for a Tell
	Deadline int64  // ms left when sent, of an Ask; 0: none
	Payload  []byte
}

// RouteReply answers a Route that asks.
type RouteReply struct {
	Ask     uint64
	Status  RouteStatus
	Payload []byte // of the routee, or the text of the error
}

// RouteStatus is the outcome of a Route that asks.
type RouteStatus uint8

// The outcomes. With NoRoutee, Busy and Late the message was not begun.
const (
	RouteOK         RouteStatus = 0
	RouteFailed     RouteStatus = 1 // the routee returned an error or panicked
	RouteBadMessage RouteStatus = 2 // the payload does not decode
	RouteNoRoutee   RouteStatus = 3 // nothing is registered under the path
	RouteBusy       RouteStatus = 4 // the mailbox is full, or closed
	RouteLate       RouteStatus = 5 // its deadline had passed when its turn came
	RouteCut        RouteStatus = 6 // the node has ended while it was handled: nobody knows how far it came
)

// String gives the name for errors and logs.
func (s RouteStatus) String() string {
	switch s {
	case RouteOK:
		return "ok"
	case RouteFailed:
		return "failed"
	case RouteBadMessage:
		return "bad_message"
	case RouteNoRoutee:
		return "no_routee"
	case RouteBusy:
		return "busy"
	case RouteLate:
		return "late"
	case RouteCut:
		return "cut"
	}
	return "unknown"
}

// DepthQuery asks for the depth of the mailboxes under some paths. It travels
// behind the messages that its sender sent before, so that the answer counts
// them. Without a path it is a probe of the connection, which every node answers.
type DepthQuery struct {
	ID    uint64
	Paths []string
}

// Depths answers a DepthQuery.
type Depths struct {
	ID     uint64
	Depths []PathDepth // of the paths that have a routee
}

// PathDepth is how many messages wait for a routee or are being handled.
type PathDepth struct {
	Path  string
	Depth uint64 // NoDepth: the routee cannot work at present
}

// NoDepth is more than any.
const NoDepth = math.MaxUint64

// MaxPaths bounds what one DepthQuery asks for.
const MaxPaths = 1024

func (*Route) FrameKind() FrameKind      { return FrameRoute }
func (*RouteReply) FrameKind() FrameKind { return FrameRouteReply }
func (*DepthQuery) FrameKind() FrameKind { return FrameDepthQuery }
func (*Depths) FrameKind() FrameKind     { return FrameDepths }

// Bodies, in the words of data_codec.go:
//
//	Route       name path, uv ask, uv deadline, payload to the end
//	RouteReply  uv ask, status, payload to the end
//	DepthQuery  uv id, uv count, count × name path
//	Depths      uv id, uv count, count × (name path, uv depth)
func appendRoute(dst []byte, m Message) (_ []byte, err error) {
	switch m := m.(type) {
	case *Route:
		if m.Deadline < 0 {
			return nil, fmt.Errorf("route: deadline %d ms is negative", m.Deadline)
		}
		if len(m.Payload) > MaxPayload {
			return nil, fmt.Errorf("route: payload of %d bytes is above the limit of %d", len(m.Payload), MaxPayload)
		}
		if dst, err = appendName(dst, m.Path, "path", MaxName); err != nil {
			return nil, err
		}
		dst = binary.AppendUvarint(dst, m.Ask)
		dst = binary.AppendUvarint(dst, uint64(m.Deadline))
		return append(dst, m.Payload...), nil
	case *RouteReply:
		if m.Status > RouteCut {
			return nil, fmt.Errorf("route reply: status %d is unknown", m.Status)
		}
		if len(m.Payload) > MaxPayload {
			return nil, fmt.Errorf("route reply: payload of %d bytes is above the limit of %d", len(m.Payload),
				MaxPayload)
		}
		return append(append(binary.AppendUvarint(dst, m.Ask), byte(m.Status)), m.Payload...), nil
	case *DepthQuery:
		dst = binary.AppendUvarint(dst, m.ID)
		dst = binary.AppendUvarint(dst, uint64(len(m.Paths)))
		for _, p := range m.Paths {
			if dst, err = appendName(dst, p, "path", MaxName); err != nil {
				return nil, err
			}
		}
		return dst, checkPaths(len(m.Paths))
	case *Depths:
		dst = binary.AppendUvarint(dst, m.ID)
		dst = binary.AppendUvarint(dst, uint64(len(m.Depths)))
		for _, d := range m.Depths {
			if dst, err = appendName(dst, d.Path, "path", MaxName); err != nil {
				return nil, err
			}
			dst = binary.AppendUvarint(dst, d.Depth)
		}
		return dst, checkPaths(len(m.Depths))
	}
	return nil, fmt.Errorf("frame kind %d is no data frame", m.FrameKind())
}

func checkPaths(n int) error {
	if n > MaxPaths {
		return fmt.Errorf("%d paths are above the limit of %d", n, MaxPaths)
	}
	return nil
}

// decodeRoute reads what appendRoute writes; nil: the kind is none of its.
func decodeRoute(kind FrameKind, r *dataReader) Message {
	switch kind {
	case FrameRoute:
		m := &Route{}
		m.read(r)
		return m
	case FrameRouteReply:
		m := &RouteReply{Ask: r.uvarint(), Status: RouteStatus(r.byte()), Payload: r.rest()}
		if m.Status > RouteCut {
			r.fail(fmt.Errorf("status %d is unknown", m.Status))
		}
		return m
	case FrameDepthQuery:
		m := &DepthQuery{ID: r.uvarint()}
		for range r.paths() {
			m.Paths = append(m.Paths, r.name(MaxName))
		}
		r.end()
		return m
	case FrameDepths:
		m := &Depths{ID: r.uvarint()}
		for range r.paths() {
			m.Depths = append(m.Depths, PathDepth{r.name(MaxName), r.uvarint()})
		}
		r.end()
		return m
	}
	return nil
}

// DecodeRoute reads a frame of kind FrameRoute as DecodeFrame does, and allocates nothing.
func DecodeRoute(frame []byte) (m Route, err error) {
	r := dataReader{b: frame[2:]}
	m.read(&r)
	if r.err != nil {
		return Route{}, fmt.Errorf("%s frame: %w", FrameRoute, r.err)
	}
	return m, nil
}

func (m *Route) read(r *dataReader) {
	m.Path, m.Ask = r.name(MaxName), r.uvarint()
	if d := r.uvarint(); d > 1<<63-1 {
		r.fail(errors.New("deadline is out of range"))
	} else {
		m.Deadline = int64(d)
	}
	m.Payload = r.rest()
}

// ForRouters says whether a frame of this kind is one that routers and routees exchange.
func (k FrameKind) ForRouters() bool { return k >= FrameRoute && k <= FrameDepths }

func (r *dataReader) paths() uint64 {
	n := r.uvarint()
	if n > MaxPaths {
		r.fail(fmt.Errorf("%d paths are above the limit of %d", n, MaxPaths))
		return 0
	}
	return n
}
