package workerapi

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/droverhq/drover/sharding"
)

// MaxLoad is the largest value of a metric.
const MaxLoad = 1e13

const maxCapacity = 1_000_000

var (
	validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)
	validID   = regexp.MustCompile(`^[A-Za-z0-9_-]{16,64}$`)
)

// UnmarshalJSON accepts exactly two whole numbers. The default would fill in or discard elements.
func (g *Grant) UnmarshalJSON(text []byte) error {
	inner, isArray := strings.CutPrefix(string(text), "[")
	first, second, _ := strings.Cut(strings.TrimSuffix(inner, "]"), ",")
	shard, err1 := strconv.ParseUint(strings.TrimSpace(first), 10, 64)
	epoch, err2 := strconv.ParseUint(strings.TrimSpace(second), 10, 64)
	if !isArray || err1 != nil || err2 != nil {
		return fmt.Errorf("want a shard and its epoch, such as [3,12], not %.40q", text)
	}
	*g = Grant{shard, epoch}
	return nil
}

// IDHeader carries a worker's ID in a wait. The ID is secret, and proxies log URLs.
const IDHeader = "Drover-Worker"

// CheckID says what is wrong with the ID of a process.
func CheckID(id string) error {
	if !validID.MatchString(id) {
		return errors.New("id: want 16 to 64 letters, digits, hyphens or underscores, such as a random UUID")
	}
	return nil
}

// Validate says what is wrong with a call. It needs no knowledge of the type.
func (c *Call) Validate() error {
	switch {
	case len(c.Name) > MaxName || !validName.MatchString(c.Name):
		return fmt.Errorf("name %.64q: want up to %d letters, digits, dots, hyphens or underscores, beginning with a "+
			"letter or a digit", c.Name, MaxName)
	case c.State != "" && c.State != Leaving && c.State != Gone:
		return fmt.Errorf("state %.20q: leave it out, or send %q or %q", c.State, Leaving, Gone)
	case c.Capacity > maxCapacity:
		return fmt.Errorf("capacity %d: want at most %d; the default is 100", c.Capacity, maxCapacity)
	case len(c.Unhealthy) > MaxReason || len(c.Error) > MaxReason:
		return fmt.Errorf("unhealthy and error may have %d bytes each: shorten them", MaxReason)
	case c.State == Gone && len(c.Running)+len(c.Busy) > 0:
		return errors.New("a worker that is gone has no running or busy shards: stop them first")
	}
	return cmp.Or(CheckID(c.ID), checkLabel("address", c.Address), checkLabel("zone", c.Zone), c.checkTags(),
		c.checkGrants(), c.checkLoad())
}

func checkLabel(field, text string) error {
	if len(text) > MaxName || !utf8.ValidString(text) || strings.ContainsFunc(text, isHidden) {
		return fmt.Errorf("%s %.64q: want at most %d bytes of printable text", field, text, MaxName)
	}
	return nil
}

func isHidden(r rune) bool { return !unicode.IsPrint(r) }

// Printable replaces the characters of a worker's reason that a terminal or a log would interpret.
func Printable(reason string) string {
	return strings.Map(func(r rune) rune {
		if isHidden(r) {
			return ' '
		}
		return r
	}, reason)
}

func (c *Call) checkTags() error {
	if len(c.Tags) > MaxTags {
		return fmt.Errorf("%d tags: want at most %d", len(c.Tags), MaxTags)
	}
	if len(c.Tags) == 0 {
		return nil
	}
	size := 0
	for _, key := range slices.Sorted(maps.Keys(c.Tags)) {
		if key == "" {
			return errors.New("a tag has no key: give it one")
		}
		err := cmp.Or(checkLabel("tag", key), checkLabel("tag", c.Tags[key]))
		if err != nil {
			return err
		}
		size += len(key) + len(c.Tags[key])
	}
	if size > MaxTagText {
		return fmt.Errorf("the tags have %d bytes: want at most %d", size, MaxTagText)
	}
	return nil
}

func (c *Call) checkGrants() error {
	all := slices.Concat(c.Running, c.Busy, c.Failed, c.Preparing, c.Prepared)
	if len(all) > MaxGrants {
		return fmt.Errorf("the lists have %d shards: want at most %d", len(all), MaxGrants)
	}
	if c.Digest != "" && (len(c.Digest) > MaxDigest || len(all) > 0 || c.State != "") {
		return errors.New("digest: send it as the last reply had it, and only without state and lists")
	}
	slices.SortFunc(all, Compare)
	for k, g := range all {
		if g[0] >= sharding.MaxShards || g[1] == 0 || g[1] > MaxEpoch {
			return fmt.Errorf("%v is not a grant: send the shard and the epoch as the reply had them", g)
		}
		if k > 0 && all[k-1] == g {
			return fmt.Errorf("%v is listed twice: a grant belongs in one list", g)
		}
	}
	return nil
}

// Compare orders grants by shard, and then by epoch.
func Compare(a, b Grant) int { return cmp.Or(cmp.Compare(a[0], b[0]), cmp.Compare(a[1], b[1])) }

// checkLoad checks only the shape. A bad value must not cost a worker its lease, so the reply reports that.
func (c *Call) checkLoad() error {
	if len(c.Load) > MaxMetrics {
		return fmt.Errorf("load has %d metrics: want at most %d", len(c.Load), MaxMetrics)
	}
	for _, name := range slices.Sorted(maps.Keys(c.Load)) {
		if err := checkLabel("metric", name); err != nil {
			return err
		}
		n := len(c.Load[name])
		if n > MaxGrants { // a digest leaves the exact number to the leader
			return fmt.Errorf("metric %q has %d values: want one for each running shard, and at most %d", name, n,
				MaxGrants)
		}
		if n != len(c.Running) && c.Digest == "" {
			return fmt.Errorf("metric %q has %d values: want one for each of the %d running shards", name, n,
				len(c.Running))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.Unmeasured)) {
		values, reported := c.Load[name]
		indexes := c.Unmeasured[name]
		isOutside := func(k uint32) bool { return uint64(k) >= uint64(len(values)) }
		if !reported || len(indexes) > len(values) || slices.ContainsFunc(indexes, isOutside) {
			return fmt.Errorf("unmeasured %.64q: want distinct indexes of that metric's values in load", name)
		}
	}
	return nil
}
