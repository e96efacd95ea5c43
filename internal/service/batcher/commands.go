package batcher

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/datamodel/contract"
)

// The turns of a release are counted by name, in a sliding window of intervals. A name is forgotten when its last turn
// leaves the window, so only the first turn of a name allocates memory.
const (
	// Intervals is the length of the window; see NextInterval.
	Intervals = 12
	// MaxCommands bounds the names with their own counts, since callers can invent any number.
	MaxCommands = 100
	// OtherCommands stands for all further names.
	OtherCommands = "(other)"
	// reservedCommands of MaxCommands are only for commands that the code has accepted, so that neither unknown
	// commands nor alarms with generated names can displace them.
	reservedCommands = 50
)

// CommandStats counts the turns of one name. Its arrays are indexed like those of Stats.
type CommandStats struct {
	Turns [len(TurnLabels)]uint64 `cbor:"0,keyasint"`
	// TimeBuckets counts each turn by the duration of its call, if that was answered or has timed out.
	TimeBuckets [len(TimeBuckets) + 1]uint64 `cbor:"1,keyasint"`
}

// Plus returns the sums of the counts.
func (s CommandStats) Plus(other CommandStats) CommandStats {
	for i, n := range other.Turns {
		s.Turns[i] += n
	}
	for i, n := range other.TimeBuckets {
		s.TimeBuckets[i] += n
	}
	return s
}

// Commands has the recent turns of the active code. Nodes send it to each other.
type Commands struct {
	ByName map[string]CommandStats `cbor:"0,keyasint"` // see TurnName
	Period time.Duration           `cbor:"1,keyasint"` // that the counts cover
}

// Commands returns the counts of the window.
func (b *Batcher) Commands() Commands {
	if rel := b.active.Load(); rel != nil {
		return rel.commands.read()
	}
	return Commands{}
}

// NextInterval starts a new interval of Commands, and drops the oldest.
func (b *Batcher) NextInterval() {
	if rel := b.active.Load(); rel != nil {
		rel.commands.nextInterval()
	}
}

// TurnName returns the name of a command, "alarm NAME" or "answer NAME". It omits the item of an alarm named
// HANDLER:ITEM, which is an entity's data.
func TurnName(t *contract.Turn) string { return keyOf(t).String() }

// turnKey is a TurnName that needs no allocation.
type turnKey struct{ prefix, name string }

func (k turnKey) String() string { return k.prefix + k.name }

func keyOf(t *contract.Turn) turnKey {
	switch {
	case t.Alarm != "":
		handler, _, _ := strings.Cut(t.Alarm, ":")
		return turnKey{"alarm ", handler}
	case t.Answer != "":
		return turnKey{"answer ", t.Answer}
	}
	return turnKey{name: t.Command}
}

// commandWindow is a ring with the counts of each interval.
type commandWindow [Intervals]CommandStats

type commandCounters struct {
	mu      sync.Mutex
	byName  map[turnKey]*commandWindow // at most MaxCommands
	other   commandWindow
	began   [Intervals]time.Time // of each interval; that of the first for those not reached yet
	current int                  // index into the rings
}

func newCommandCounters() *commandCounters {
	c := &commandCounters{byName: map[turnKey]*commandWindow{}}
	for i := range c.began {
		c.began[i] = time.Now()
	}
	return c
}

// outcomes counts the turns that have ended in a call.
func (c *commandCounters) outcomes(call Call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, result := range call.Results {
		bucket := bucketOf(result.Took)
		for j := range result.Turns {
			c.count(&call.Entities[i].Turns[j], outcomeOf(&result.Turns[j]), bucket)
		}
	}
}

// unavailable counts a turn that was given up.
func (c *commandCounters) unavailable(t *contract.Turn, cause error) {
	bucket := noBucket
	if timeout, ok := errors.AsType[*timeoutError](cause); ok {
		bucket = bucketOf(timeout.after + 1) // the turn needs longer than that
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.count(t, TurnUnavailable, bucket)
}

const noBucket = -1

// bucketOf returns an index of CommandStats.TimeBuckets, or noBucket for 0, the unknown duration.
func bucketOf(took time.Duration) int {
	if took == 0 {
		return noBucket
	}
	bucket, _ := slices.BinarySearch(TimeBuckets[:], took.Seconds())
	return bucket
}

// count adds one turn; mu is held.
func (c *commandCounters) count(t *contract.Turn, outcome, bucket int) {
	key := keyOf(t)
	window := c.byName[key]
	if window == nil {
		window = c.addName(key, t.Command != "" && outcome != TurnBad && outcome != TurnUnavailable)
	}
	stats := &window[c.current]
	stats.Turns[outcome]++
	if bucket != noBucket {
		stats.TimeBuckets[bucket]++
	}
}

// addName returns the window in which a new name counts; mu is held.
func (c *commandCounters) addName(key turnKey, accepted bool) *commandWindow {
	free := MaxCommands - len(c.byName)
	if free == 0 || free <= reservedCommands && !accepted {
		return &c.other
	}
	key.name = strings.Clone(key.name) // it may be part of a large message
	c.byName[key] = new(commandWindow)
	return c.byName[key]
}

func (c *commandCounters) nextInterval() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.current = (c.current + 1) % Intervals
	c.began[c.current], c.other[c.current] = time.Now(), CommandStats{}
	maps.DeleteFunc(c.byName, func(_ turnKey, window *commandWindow) bool {
		window[c.current] = CommandStats{}
		return *window == commandWindow{}
	})
}

func (c *commandCounters) read() Commands {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := Commands{ByName: map[string]CommandStats{}, Period: time.Since(c.began[(c.current+1)%Intervals])}
	add := func(name string, window *commandWindow) {
		for _, stats := range window {
			if stats != (CommandStats{}) {
				out.ByName[name] = out.ByName[name].Plus(stats)
			}
		}
	}
	for key, window := range c.byName {
		add(key.String(), window)
	}
	add(OtherCommands, &c.other)
	return out
}
