//go:build !linux

package main

import (
	"errors"
	"os/exec"
)

var errNoNamespaces = errors.New("network namespaces need Linux")

func isolate(*exec.Cmd) error { return errNoNamespaces }
func enableLoopback() error   { return errNoNamespaces }
