package config

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/droverhq/drover/internal/base/tomldoc"
)

// TagLimit is what Serf lets the tags of a node take, encoded, in bytes.
const TagLimit = 512

// ownTags is room kept for what a node adds to its tags when it starts: cluster ID, server ID and incarnation
// (UUIDs), versions, and the names of these tags.
const ownTags = 200

// TagBytes is what tags take in Serf's encoding: MessagePack, in its old form without 8-bit text lengths, behind a
// marker byte.
func TagBytes(tags map[string]string) int {
	n := 2 // marker, map of up to 15
	if len(tags) > 15 {
		n += 2
	}
	for k, v := range tags {
		n += textBytes(k) + textBytes(v)
	}
	return n
}

func textBytes(s string) int {
	if len(s) < 32 {
		return 1 + len(s)
	}
	return 3 + len(s)
}

// hintTagKey is for a key that TOML reads as several, or not at all.
const hintTagKey = `a key with dots or a slash needs quotes, as in "karpenter.sh/capacity-type" = "spot"`

// unquotedPrefix matches the beginning of a bare key with a slash.
var unquotedPrefix = regexp.MustCompile(`(^|[{,])\s*[\w.-]+/[\w.-]+\s*=`)

// tagNameProblem says why a text is not the key of a tag. As in Kubernetes, a key may have a prefix and a slash.
func tagNameProblem(key string) string {
	const maxPrefix, maxName = 253, 64
	prefix, name, prefixed := strings.Cut(key, "/")
	if !prefixed {
		return nameProblem(key, maxName, true)
	}
	if message := nameProblem(prefix, maxPrefix, true); message != "" {
		return "before the slash: " + message
	}
	if message := nameProblem(name, maxName, true); message != "" {
		return "after the slash: " + message
	}
	return ""
}

// tagFlag splits a --set of a tag whose key is not in quotes. Tags have no tables below them, so dots are part of it.
var tagFlag = regexp.MustCompile(`^tags\.([\w.-]+(?:/[\w./-]*)?)\s*(=(?s:.*))$`)

// flagKey returns the parts of the key of a --set, and what follows it.
func flagKey(arg string) (parts []string, rest string) {
	if m := tagFlag.FindStringSubmatch(arg); m != nil {
		return []string{"tags", m[1]}, m[2]
	}
	return tomldoc.DottedKey(arg)
}

// tagProblem checks the budget before anything starts, with room for what the node will add.
func (c *Config) tagProblem() string {
	tags := map[string]string{
		"roles":     strings.Join(c.Roles, ","),
		"zone":      c.Zone,
		"capacity":  strconv.Itoa(c.Capacity),
		"transport": longestTold(c.Transport.Advertise, c.Transport.Bind),
		"http":      longestTold(c.HTTP.Advertise, c.HTTP.Address),
	}
	const prefix = "t." // keeps the user's tags apart from the node's
	for k, v := range c.Tags {
		tags[prefix+k] = v
	}
	if n := TagBytes(tags) + ownTags; n > TagLimit {
		return fmt.Sprintf("together with roles and zone they take up to %d bytes of gossip's %d: shorten "+
			"them by %d", n, TagLimit, n-TagLimit)
	}
	return ""
}

// longestTold is the longest address that others may be told for a listener: the port may be missing, and the
// machine's own address is not known yet. One of IPv4 fits into the room that is kept.
func longestTold(advertise, bind string) string {
	const port, ipv6 = ":65535", "[ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff]"
	switch a, _ := parseBind(bind); {
	case advertise != "":
		return advertise + port
	case a.all && strings.HasPrefix(bind, "["):
		return ipv6 + port
	}
	return bind
}
