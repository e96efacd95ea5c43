package dev

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// ignoreRule is a line of a .gitignore file.
type ignoreRule struct {
	dir              string   // of that file, with a separator at its end
	pattern          []string // by path element
	negated, dirOnly bool
}

// ignoreRules are in ascending order of precedence. They need neither git nor a repository.
type ignoreRules []ignoreRule

// with returns the rules followed by some lines that apply below a directory.
func (rules ignoreRules) with(dir string, lines ...string) ignoreRules {
	rules = slices.Clip(rules)
	for _, line := range lines {
		line = strings.TrimRight(line, " \r")
		if line == "" || line[0] == '#' {
			continue
		}
		r := ignoreRule{dir: strings.TrimSuffix(filepath.ToSlash(dir), "/") + "/"}
		line, r.negated = strings.CutPrefix(line, "!")
		line, r.dirOnly = strings.CutSuffix(line, "/")
		if !strings.Contains(line, "/") {
			line = "**/" + line
		}
		r.pattern = strings.Split(strings.ReplaceAll(strings.TrimPrefix(line, "/"), "[!", "[^"), "/")
		rules = append(rules, r)
	}
	return rules
}

func (rules ignoreRules) withFile(dir, name string) ignoreRules {
	text, _ := os.ReadFile(filepath.Join(dir, name)) // most directories have none
	return rules.with(dir, strings.Split(string(text), "\n")...)
}

// inheritedRules returns what the repository around a directory ignores, unless that is the directory itself.
func inheritedRules(dir string) (rules ignoreRules, tracked bool) {
	parent := filepath.Dir(dir)
	if exists(dir, ".git") {
		return rules.withFile(dir, ".git/info/exclude"), true
	} else if parent == dir {
		return nil, false
	}
	rules, tracked = inheritedRules(parent)
	rules = rules.withFile(parent, ".gitignore")
	if !tracked || rules.ignores(dir, true) {
		return nil, false
	}
	return rules, true
}

func (rules ignoreRules) ignores(file string, isDir bool) bool {
	for _, r := range slices.Backward(rules) {
		rest, below := strings.CutPrefix(filepath.ToSlash(file), r.dir)
		if below && (isDir || !r.dirOnly) && matches(r.pattern, rest) {
			return !r.negated
		}
	}
	return false
}

func matches(pattern []string, file string) bool {
	if len(pattern) == 0 || file == "" {
		return len(pattern) == 0 && file == ""
	}
	first, rest, _ := strings.Cut(file, "/")
	if pattern[0] == "**" {
		return len(pattern) == 1 || matches(pattern[1:], file) || matches(pattern, rest)
	}
	if len(pattern) == 1 && rest != "" {
		return false
	}
	ok, _ := path.Match(pattern[0], first) // an invalid pattern matches nothing, as in git
	return ok && matches(pattern[1:], rest)
}
