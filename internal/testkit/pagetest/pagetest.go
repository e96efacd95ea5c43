// Package pagetest does what a page of the documentation tells its readers to do: it writes the
// files, runs the commands, and holds what they print against the page. Tests alone import it.
//
// A file is a block under a line that ends with its name in backquotes and a colon; under one that ends
// with "function `f` of `name`:" it is a function that takes the place of the one of that name, and
// under one that ends with "this to `name`:" it is appended. A
// command is a line of a console block that begins with "$ "; what follows up to the next one is what
// it prints. There … stands for anything on its line, and on a line of its own for any number of lines;
// how many blanks there are between two words does not matter, as columns are as wide as what is in
// them. Of a command under which nothing stands nobody says what it prints, but it has to end well.
package pagetest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// Step is one thing to do: a file to write, a function of it to replace, or a command.
type Step struct {
	File, Function, Text string
	Line, Prints         string
	Appends              bool
}

var fileAbove = regexp.MustCompile("(?:function `(\\w+)` of )?`([a-z][\\w./-]*\\.[a-z]+)`:$")

// Steps lists what there is to do on a page, in order.
func Steps(page string) (out []Step) {
	above, lang, block, in := "", "", "", false
	for line := range strings.Lines(page) {
		text := strings.TrimSpace(line)
		fence, fenced := strings.CutPrefix(text, "```")
		switch {
		case fenced && !in:
			in, lang, block = true, fence, ""
		case in && !fenced:
			block += line
		case in && lang == "console":
			out, in, above = append(out, commands(block)...), false, ""
		case in:
			if m := fileAbove.FindStringSubmatch(above); m != nil {
				appends := strings.HasSuffix(above, "this to "+m[0])
				out = append(out, Step{File: m[2], Function: m[1], Text: block, Appends: appends})
			}
			in, above = false, ""
		case text != "":
			above = text
		}
	}
	return out
}

func commands(block string) (out []Step) {
	for line := range strings.Lines(block) {
		if command, ok := strings.CutPrefix(line, "$ "); ok {
			out = append(out, Step{Line: strings.TrimSpace(command)})
		} else if len(out) > 0 {
			out[len(out)-1].Prints += line
		}
	}
	return out
}

// Runner is who follows a page.
type Runner struct {
	Dir string
	Env []string // of the commands, beside that of the process
	// Again tells whether a command only looks at something that takes its
	// time, and is to be run until it prints what the page shows. nil: none is.
	Again func(line string) bool
}

// Offline is an environment for commands that build: nothing is downloaded, what Go
// has compiled need not be compiled again, and all other caches are below a folder.
func Offline(ctx context.Context, dir string) ([]string, error) {
	compiled, err := exec.CommandContext(ctx, "go", "env", "GOCACHE").Output()
	return []string{"XDG_CACHE_HOME=" + dir, "GOCACHE=" + strings.TrimSpace(string(compiled)), "GOWORK=off",
		"GOFLAGS=-trimpath", "GOPROXY=off", "CARGO_NET_OFFLINE=true"}, err
}

// HasBudget tells whether a command asks a strategy within the time that a node
// gives it: on a busy machine the clock may come before what the page shows.
func HasBudget(line string) bool { return strings.HasPrefix(line, "drover strategy run ") }

// Do does one step, and returns what a command printed. The error says what is not as the page has it.
func (r *Runner) Do(ctx context.Context, s Step) (string, error) {
	path := filepath.Join(r.Dir, filepath.FromSlash(s.File))
	switch {
	case s.Line != "":
		return r.run(ctx, s)
	case s.Function != "":
		return "", replace(path, s)
	case s.Appends:
		old, err := os.ReadFile(path)
		if err != nil {
			return "", err
		}
		s.Text = string(old) + "\n" + s.Text
	}
	return "", errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(s.Text), 0o600))
}

// replace puts a function in the place of the one of that name, from its first line to the brace that ends it.
func replace(path string, s Step) error {
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	at := regexp.MustCompile(`(?ms)^\S[^\n]*\b` + s.Function + `\([^\n]*\{$.*?^\}\n`).FindIndex(old)
	if at == nil {
		return fmt.Errorf("%s has no function %s", path, s.Function)
	}
	return os.WriteFile(path, []byte(string(old[:at[0]])+s.Text+string(old[at[1]:])), 0o600)
}

func (r *Runner) run(ctx context.Context, s Step) (string, error) {
	want, err := pattern(s.Prints)
	if err != nil {
		return "", err
	}
	for {
		sh := exec.CommandContext(ctx, "sh", "-c", s.Line)
		sh.Dir, sh.Env = r.Dir, append(os.Environ(), r.Env...)
		sh.Env = append(sh.Env, "MAKEFLAGS=--no-print-directory") // which no page shows
		out, err := sh.CombinedOutput()
		switch {
		case s.Prints == "" && err == nil, s.Prints != "" && want.MatchString(blanks(string(out))):
			return string(out), nil
		case r.Again == nil || !r.Again(s.Line) || ctx.Err() != nil:
			return string(out), fmt.Errorf("$ %s\n%s\n%w\nwhere the page has\n%s", s.Line, out,
				errors.Join(errOtherwise, err, ctx.Err()), s.Prints)
		}
		select {
		case <-ctx.Done():
		case <-time.After(100 * time.Millisecond):
		}
	}
}

var errOtherwise = errors.New("is what it printed")

var manyBlanks = regexp.MustCompile(`[ \t]+`)

// blanks makes one of several blanks, and none at the ends of lines.
func blanks(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString(strings.TrimSpace(manyBlanks.ReplaceAllString(line, " ")) + "\n")
	}
	return strings.TrimRight(b.String(), "\n") + "\n"
}

// pattern is what the output has to match.
func pattern(prints string) (*regexp.Regexp, error) {
	var b strings.Builder
	for line := range strings.Lines(blanks(prints)) {
		line = strings.TrimSuffix(line, "\n")
		if line == "…" {
			b.WriteString(`(?:.*\n)*?`)
			continue
		}
		parts := strings.Split(line, "…")
		for i := range parts {
			parts[i] = regexp.QuoteMeta(parts[i])
		}
		b.WriteString(strings.Join(parts, ".*") + `\n`)
	}
	return regexp.Compile(`^` + b.String() + `$`)
}
