// Apidiff fails if the Go API that the manual shows is incompatible with that of a release.
// `make apidiff` runs it.
//
//	apidiff BASELINE DIR      compares the module in DIR with the baseline
//	apidiff -w BASELINE DIR   writes the API of the module in DIR to the baseline
//
// The baseline is committed, so the check needs no git history. Its format belongs to the pinned version of
// golang.org/x/tools: after an upgrade of that module, run `make apidiff-baseline`.
//
// This is a separate module so that its requirements do not change the library versions that Drover is built with.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
)

func main() {
	write := flag.Bool("w", false, "write the baseline instead of comparing with it")
	flag.Parse()
	var err error
	switch {
	case flag.NArg() != 2:
		err = errors.New("usage: apidiff [-w] BASELINE DIR")
	case *write:
		err = writeBaseline(flag.Arg(0), flag.Arg(1))
	default:
		err = check(flag.Arg(0), flag.Arg(1), allowed)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "apidiff:", err)
		os.Exit(1)
	}
}

func check(baseline, dir string, except exceptions) error {
	released, err := readBaseline(baseline, except.moved)
	if err != nil {
		return err
	}
	current, err := load(dir)
	if err != nil {
		return err
	}
	problems := except.filter(incompatible(released, current))
	if len(problems) > 0 {
		return fmt.Errorf("the API differs from %s:\n\t%s\n"+
			"Restore it. If no program that follows the manual can break, explain why in scripts/apidiff/exceptions.go",
			baseline, strings.Join(problems, "\n\t"))
	}
	fmt.Printf("%d public packages are compatible with %s\n", len(released), baseline)
	return nil
}
