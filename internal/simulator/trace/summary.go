package trace

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	// shownKeys is how many of the busiest keys a summary has at most.
	shownKeys = 5
	// minKeyShare is the least share of a key in a summary. It exceeds 1/heavyKeyCount, so no busier key was missed.
	minKeyShare = 0.001
)

// Summary says how a trace was read, and how skewed its traffic is.
type Summary struct {
	Rows     int               `json:"rows"`
	Messages float64           `json:"messages"`
	Columns  map[string]string `json:"columns"` // the header's name for time, entity or shard, count and bytes
	Metrics  []string          `json:"metrics,omitempty"`
	Seconds  int64             `json:"seconds"`  // of the trace
	Speed    int64             `json:"speed"`    // seconds of the trace in one simulated second
	Interval int64             `json:"interval"` // seconds over which the messages of a row are spread
	Rounds   int               `json:"rounds"`
	Shards   int               `json:"shards"`
	// EstimatedSizes says that the shards' sizes come from a sample of the entities.
	EstimatedSizes bool      `json:"estimatedSizes"`
	Warnings       []Warning `json:"warnings,omitempty"`
	// UnusedColumns has the name of the column that a warning is about.
	UnusedColumns map[Warning]string `json:"unusedColumns,omitempty"`

	KeySeparator      string  `json:"keySeparator"`
	BusiestKeys       []Key   `json:"busiestKeys"` // empty in a trace of shards, or of flat traffic
	BusiestShard      int     `json:"busiestShard"`
	BusiestShardShare float64 `json:"busiestShardShare"` // of all messages
}

// Key is a shard key with its traffic.
type Key struct {
	Key   string  `json:"key"`
	Shard int     `json:"shard"`
	Share float64 `json:"share"` // of all messages
}

func (s *Summary) summarise(byShard []float64, keys heavyKeys) {
	s.BusiestKeys = []Key{}
	if s.Messages == 0 {
		return
	}
	s.BusiestShard = slices.Index(byShard, slices.Max(byShard))
	s.BusiestShardShare = byShard[s.BusiestShard] / s.Messages
	busiest := slices.SortedFunc(maps.Keys(keys), func(a, b string) int {
		return cmp.Or(cmp.Compare(*keys[b], *keys[a]), cmp.Compare(a, b))
	})
	for _, key := range busiest[:min(len(busiest), shownKeys)] {
		if *keys[key]/s.Messages < minKeyShare {
			break
		}
		_, shard := locate(key, s.KeySeparator, s.Shards)
		s.BusiestKeys = append(s.BusiestKeys, Key{Key: key, Shard: shard, Share: *keys[key] / s.Messages})
	}
}

// Text returns the summary in lines for people, for a cluster of so many equal nodes.
func (s *Summary) Text(nodes int) string {
	var b strings.Builder
	fmt.Fprintf(&b, "The trace has %.0f messages over %s", s.Messages, time.Duration(s.Seconds)*time.Second)
	if s.Speed > 1 {
		fmt.Fprintf(&b, ", played %d times as fast, which smooths short bursts", s.Speed)
	}
	var columns []string
	for _, role := range roleNames {
		if name, ok := s.Columns[role]; ok {
			columns = append(columns, role+" "+quote(name))
		}
	}
	for _, name := range s.Metrics {
		columns = append(columns, "metric "+quote(name))
	}
	fmt.Fprintf(&b, ".\nColumns: %s.", strings.Join(columns, ", "))
	if _, ok := s.Columns[roleNames[countColumn]]; !ok {
		b.WriteString(" Each row is one message.")
	}
	if s.Interval > 1 {
		fmt.Fprintf(&b, " A row is spread over %s.", time.Duration(s.Interval)*time.Second)
	}
	if _, ok := s.Columns[roleNames[bytesColumn]]; !ok {
		b.WriteString(" Without bytes, moves copy nothing.")
	} else if s.EstimatedSizes {
		b.WriteString(" Sizes are estimated from a sample of the entities.")
	}
	for _, w := range s.Warnings {
		b.WriteString("\n" + s.warningText(w))
	}
	if len(s.BusiestKeys) > 0 {
		keys := make([]string, len(s.BusiestKeys))
		for i, k := range s.BusiestKeys {
			keys[i] = fmt.Sprintf("%s %.1f%%", quote(k.Key), 100*k.Share)
		}
		fmt.Fprintf(&b, "\nBusiest keys: %s.", strings.Join(keys, ", "))
	} else if _, ok := s.Columns[roleNames[entityColumn]]; ok {
		fmt.Fprintf(&b, "\nNo key has as much as %.1f%% of the messages.", 100*minKeyShare)
	}
	shares := s.BusiestShardShare * float64(nodes)
	fmt.Fprintf(&b, "\nBusiest shard: %d, with %.1f%% of the messages, or %.2f times a node's fair share.\n",
		s.BusiestShard, 100*s.BusiestShardShare, shares)
	if shares <= 1 {
		return b.String()
	}
	b.WriteString("No strategy can balance that, and imbalance is measured against this shard. ")
	if len(s.BusiestKeys) > 0 && s.BusiestKeys[0].Share*float64(nodes) > 1 {
		fmt.Fprintf(&b, "More shards do not help:\nthe key %s cannot be split.\n", quote(s.BusiestKeys[0].Key))
	} else {
		b.WriteString("More shards may help.\n")
	}
	return b.String()
}

// quote quotes the beginning of a text from the file.
func quote(text string) string {
	const most = 40
	if short := fmt.Sprintf("%.*s", most, text); short != text {
		return fmt.Sprintf("%q", short+"…")
	}
	return fmt.Sprintf("%q", text)
}
