// Testonce keeps a series of `go test` commands from repeating a test. CI uses it as
//
//	go test -exec "testonce DIR" ...
//
// It runs a package's test binary without the tests that DIR lists as passed, and adds those that pass now. A test
// that was skipped, filtered out, or had a skipped subtest is not listed, so a later command runs it. If the series
// ends with a command that selects all tests, every test has run, whatever the earlier commands selected.
//
// DIR must be empty at the start of a series. It gets one file per package, with one test name per line. The file
// DIR.slow lists the slow tests.
//
//	testonce -pending DIR PACKAGE...
//
// prints the packages that still have a test to run, so that the others need not be linked again.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, `usage: go test -exec "testonce DIR" [flags] [packages]`)
		fmt.Fprintln(os.Stderr, `       testonce -pending DIR [packages]`)
		os.Exit(2)
	}
	pkg, err := os.Getwd() // go test starts a test binary in the directory of its package
	switch {
	case os.Args[1] == "-pending":
		err = printPending(os.Stdout, os.Args[2], os.Args[3:])
	case err == nil:
		err = run(os.Stdout, listOf(os.Args[1], pkg), os.Args[2], os.Args[3:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "testonce:", err)
		os.Exit(1)
	}
}

// listOf returns the file in dir that lists the passed tests of the package in the directory pkg.
func listOf(dir, pkg string) string { return filepath.Join(dir, url.PathEscape(pkg)) }

func readList(list string) ([]string, error) {
	text, err := os.ReadFile(list)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return strings.Fields(string(text)), nil
}

// run runs the tests of binary that the file at list does not name, and adds the names of those that pass.
func run(out io.Writer, list, binary string, args []string) error {
	passed, err := readList(list)
	if err != nil {
		return err
	}
	skip := flagValue(args, "-test.skip")
	selectsSubtests := strings.Contains(skip+flagValue(args, "-test.run"), "/")
	if len(passed) > 0 {
		skip = strings.TrimPrefix(skip+"|^("+strings.Join(passed, "|")+")$", "|")
	}

	args = slices.Concat([]string{"tool", "test2json", "-t", binary}, args,
		[]string{"-test.v=test2json", "-test.skip=" + skip})
	cmd := exec.CommandContext(context.Background(), "go", args...) // the binary ends itself at -test.timeout
	cmd.Stderr = out
	stream, failure := cmd.Output()
	results, err := decode(stream)
	if err != nil {
		return errors.Join(failure, err)
	}
	results.print(out)
	if err := results.noteSlow(filepath.Dir(list)+".slow", filepath.Base(binary)); err != nil {
		return errors.Join(failure, err)
	}
	if failure != nil || selectsSubtests {
		return failure
	}
	passed = append(passed, results.complete()...)
	return os.WriteFile(list, []byte(strings.Join(append(passed, ""), "\n")), 0o600)
}

// flagValue returns the last value of a flag, which go test passes as name=value.
func flagValue(args []string, name string) (value string) {
	for _, arg := range args {
		if v, ok := strings.CutPrefix(arg, name+"="); ok {
			value = v
		}
	}
	return value
}

// event is one line of test2json's output.
type event struct {
	Action, Test, Output string
	Elapsed              float64 // seconds
}

func (e event) topLevel() string {
	name, _, _ := strings.Cut(e.Test, "/")
	return name
}

type events []event

func decode(stream []byte) (events, error) {
	var all events
	for line := range bytes.Lines(stream) {
		var e event
		if err := json.Unmarshal(line, &e); err != nil {
			return nil, fmt.Errorf("output of test2json: %w", err)
		}
		all = append(all, e)
	}
	return all, nil
}

// with returns the top-level tests that had the action, themselves or in a subtest.
func (all events) with(action string) map[string]bool {
	tests := map[string]bool{}
	for _, e := range all {
		if e.Action == action && e.Test != "" {
			tests[e.topLevel()] = true
		}
	}
	return tests
}

// noteSlow appends the tests that took five seconds or more to a file, each with its time and its binary.
func (all events) noteSlow(file, binary string) error {
	var lines []byte
	for _, e := range all {
		if e.Test != "" && e.Test == e.topLevel() && e.Elapsed >= 5 {
			lines = fmt.Appendf(lines, "%5.0f s  %s %s\n", e.Elapsed, binary, e.Test)
		}
	}
	if lines == nil {
		return nil
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(lines)
	return errors.Join(err, f.Close())
}

// complete returns the top-level tests that passed and skipped no subtest.
func (all events) complete() (tests []string) {
	skipped := all.with("skip")
	for _, e := range all {
		if e.Action == "pass" && e.Test != "" && e.Test == e.topLevel() && !skipped[e.Test] {
			tests = append(tests, e.Test)
		}
	}
	return tests
}

// print writes the output without its progress lines, and that of failed tests last. The output of the other tests is
// kept, because a panic or a data race is attributed to whichever test printed last.
func (all events) print(out io.Writer) {
	failed := all.with("fail")
	for _, last := range []bool{false, true} {
		for _, e := range all {
			line := strings.TrimSpace(e.Output)
			progress := strings.HasPrefix(line, "=== ") || strings.HasPrefix(line, "--- PASS")
			if !progress && failed[e.topLevel()] == last {
				fmt.Fprint(out, e.Output)
			}
		}
	}
}
