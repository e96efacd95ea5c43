package admin

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/tomldoc"
	"github.com/droverhq/drover/internal/datamodel/index/definition"
	"github.com/droverhq/drover/sharding"
)

var namedSetting = regexp.MustCompile(`^types?\.(.+)\.([^.]+)\.([^.]+)$`)

// suggestSetting returns " (did you mean …?)" for a misspelt setting, or nothing.
func suggestSetting(name string) string {
	m := namedSetting.FindStringSubmatch(name)
	if m == nil {
		return tomldoc.DidYouMean(name, []string{settingLeaseTTL})
	}
	var kind string
	switch tomldoc.Nearest(m[2], []string{"index", definition.Indexes, "feed", definition.Feeds}) {
	case "":
		return ""
	case "index", definition.Indexes:
		kind = definition.Indexes
	default:
		kind = definition.Feeds
	}
	return fmt.Sprintf(" (did you mean %q?)", "type."+m[1]+"."+kind+"."+m[3])
}

// suggestType replaces an error about t if t is a misspelling of a known type.
func suggestType(err error, t sharding.TypeName, known []sharding.TypeName) error {
	var names []string
	for _, name := range known {
		names = append(names, string(name))
	}
	near := tomldoc.DidYouMean(string(t), names)
	if near == "" || slices.Contains(known, t) {
		return err
	}
	return &problem.Error{
		Kind: problem.UnknownType, Detail: "no node hosts a type " + problem.Quote(string(t)) + near, Known: names,
		Hint: "use an existing type, or add a [[type]] to node.toml",
	}
}
