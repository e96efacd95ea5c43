package main

import (
	"slices"
	"strings"
)

// exceptions are differences from the baseline that break no documented program.
type exceptions struct {
	// moved maps the released path of an internal package to its current path. A program cannot import either, so
	// the move is invisible to it. The exposed types of the package are still compared.
	moved map[string]string
	// changes are the beginnings of messages to ignore.
	changes []string
}

var allowed = exceptions{}

// filter removes the allowed changes, and adds an entry for each exception that is no longer needed.
func (e exceptions) filter(changes []string) []string {
	for _, prefix := range e.changes {
		n := len(changes)
		changes = slices.DeleteFunc(changes, func(c string) bool { return strings.HasPrefix(c, prefix) })
		if len(changes) == n {
			changes = append(changes, "unused exception: "+prefix)
		}
	}
	return changes
}
