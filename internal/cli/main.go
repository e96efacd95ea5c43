// Package cli is the command line of drover: flags, output and exit codes, nothing else. What a command does lives in
// the packages it calls.
//
// Each command group has a file of its own with a constructor, newXCommand, listed in newRootCommand. The strategy and
// service commands are in packages of those names, and the code that all commands share is in package command.
package cli

import "os"

// Main runs the command line of this process, and ends it.
func Main() { os.Exit(run(os.Args[1:], os.Stdin, os.Stdout, os.Stderr)) }
