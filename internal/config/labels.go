package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/droverhq/drover/internal/base/tomldoc"
)

// withTrimmedLabels returns the configuration without spaces around its zone and the values of its tags, and with a
// warning for each label that looks like another one. It does not change c. Such labels are not refused, because
// released versions accept them.
func withTrimmedLabels(c *Config) *Config {
	var warnings []string
	trim := func(key, label string) string {
		trimmed := strings.TrimSpace(label)
		if trimmed != label {
			warnings = append(warnings, fmt.Sprintf("%s = %+q begins or ends with a space, and is read as %q: remove "+
				"the space", key, label, trimmed))
		}
		if strings.ContainsFunc(trimmed, func(r rune) bool { return !unicode.IsPrint(r) }) {
			warnings = append(warnings, fmt.Sprintf("%s = %+q holds an invisible character, so it differs from "+
				"labels that look the same: type it again", key, trimmed))
		}
		return trimmed
	}
	out := *c
	out.Zone, out.Tags = trim("zone", c.Zone), maps.Clone(c.Tags)
	for _, tag := range slices.Sorted(maps.Keys(c.Tags)) {
		out.Tags[tag] = trim(tomldoc.Join("tags", tag), c.Tags[tag])
	}
	warnings = slices.DeleteFunc(warnings, func(w string) bool { return slices.Contains(c.warnings, w) })
	if len(warnings) == 0 {
		return c
	}
	out.warnings = slices.Concat(c.warnings, warnings)
	return &out
}
