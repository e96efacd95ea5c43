package trace

import (
	"regexp"
	"slices"
	"strings"
)

// countNames returns the usual names of a count, such as requests, request_count and num_requests. A total is left
// out, because monitoring systems give that name to a running sum.
func countNames() []string {
	names := []string{"count", "counts", "messages", "requests"}
	for _, noun := range []string{"message", "msg", "request", "req", "event", "call", "hit", "op", "operation"} {
		names = append(names, noun+"count", noun+"scount", "count"+noun+"s", "countof"+noun+"s", "n"+noun+"s",
			"num"+noun+"s", "numberof"+noun+"s")
	}
	return append(names, "msgs", "reqs", "hits", "cnt")
}

// countWords suggest that a column counts something, but not what.
var countWords = []string{
	"count", "counts", "cnt", "n", "num", "total", "sum", "rate", "rps", "qps", "tps", "messages", "msgs", "requests",
	"reqs", "events", "calls", "hits", "ops", "operations", "queries", "reads", "writes", "views",
}

// word matches a word of a name in any case, including camelCase.
var word = regexp.MustCompile(`\p{Lu}?\p{Ll}+|\p{Lu}+`)

func suggestsCount(name string) bool {
	return slices.ContainsFunc(word.FindAllString(name, -1), func(w string) bool {
		return slices.Contains(countWords, strings.ToLower(w))
	})
}
