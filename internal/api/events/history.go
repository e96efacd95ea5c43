package events

import (
	"context"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/droverhq/drover/sharding"
)

const (
	historyBytes = 2 << 20
	pageBytes    = 128 << 10 // a page fits into a call between nodes
	// summaryBytes is what the summaries of worker types may take, so that a crash loop displaces nothing else.
	summaryBytes = historyBytes / 4
)

// History keeps the latest events. Its zero value is empty, and all goroutines may use it at once.
type History struct {
	mu         sync.Mutex
	events     []*Event // oldest first
	bytes      int
	summarised int // those of bytes that summaries take

	// Events up to edge are not kept. Its Index is 0 while the history is whole.
	edge     ID
	edgeTime time.Time
}

// Page is a part of the history, oldest event first.
type Page struct {
	Events []*Event `json:"events"`
	More   bool     `json:"more"` // further events are there already
}

// begin forgets all events, and goes on behind edge.
func (h *History) begin(edge ID, at time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.events, h.bytes, h.summarised, h.edge, h.edgeTime = nil, 0, 0, edge, at
}

func (h *History) add(e *Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.events = append(h.events, e)
	h.count(e, 1)
	for h.summarised > summaryBytes {
		k := slices.IndexFunc(h.events, func(e *Event) bool { return e.Summary })
		h.count(h.events[k], -1)
		h.events = slices.Delete(h.events, k, k+1)
	}
	for h.bytes > historyBytes {
		oldest := h.events[0]
		h.events[0], h.events = nil, h.events[1:]
		h.count(oldest, -1)
		h.edge, h.edgeTime = oldest.ID, oldest.Time
	}
}

func (h *History) count(e *Event, sign int) {
	h.bytes += sign * e.size()
	if e.Summary {
		h.summarised += sign * e.size()
	}
}

// After gives the events that follow one. If some of them may be missing, the page begins with a Gap.
func (h *History) After(last ID) (page Page) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.edge == (ID{}) { // this node has not applied the founding yet, and cannot judge an ID
		return page
	}

	why := ""
	switch {
	case last != ID{} && last.Cluster != h.edge.Cluster:
		why = "The last event you received came from another cluster."
	case last.before(h.edge):
		why = "This node does not retain older events."
	}
	if why != "" {
		last = h.edge
		page.Events = []*Event{{ID: h.edge, Time: h.edgeTime, Kind: Gap, Text: "Events may be missing here.", Why: why}}
	}

	first := sort.Search(len(h.events), func(i int) bool { return last.before(h.events[i].ID) })
	bytes := 0
	for _, e := range h.events[first:] {
		if page.More = bytes >= pageBytes; page.More {
			break
		}
		page.Events = append(page.Events, e)
		bytes += e.size()
	}
	return page
}

// Source reads a history, which may be on another node.
type Source interface {
	// Events gives the events that follow one, and does not wait for new ones.
	Events(ctx context.Context, after ID) (Page, error)
}

// Decisions are the events that have a decision, newest first.
type Decisions struct {
	Decisions []*Event `json:"decisions"`
	Complete  bool     `json:"complete"` // the cluster has made no others
}

// Decided finds the latest decisions about a type. The empty name stands for all types.
func Decided(ctx context.Context, from Source, t sharding.TypeName, limit int) (Decisions, error) {
	found := Decisions{Decisions: []*Event{}, Complete: true}
	var last ID
	for more := true; more; {
		page, err := from.Events(ctx, last)
		if err != nil {
			return Decisions{}, err
		}
		for _, e := range page.Events {
			last = e.ID
			found.Complete = found.Complete && e.Kind != Gap
			if e.Decision != nil && (t == "" || e.Type == t) {
				found.Decisions = append(found.Decisions, e)
			}
		}
		more = page.More
	}

	slices.Reverse(found.Decisions)
	if len(found.Decisions) > limit {
		found.Decisions, found.Complete = found.Decisions[:limit], false
	}
	return found, nil
}
