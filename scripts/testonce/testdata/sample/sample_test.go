// Package sample has one test of each kind that testonce tells apart. Each prints a line when it does its work.
package sample

import (
	"flag"
	"fmt"
	"testing"
)

var fail = flag.Bool("fail", false, "make TestQuick fail")

func ran(t *testing.T) { fmt.Println("ran", t.Name()) }

func TestQuick(t *testing.T) {
	ran(t)
	if *fail {
		t.Fatal("as requested")
	}
}

func TestQuickButSkipped(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	ran(t)
}

func TestMixed(t *testing.T) {
	t.Run("quick", ran)
	t.Run("slow", func(t *testing.T) {
		if testing.Short() {
			t.Skip("slow")
		}
		ran(t)
	})
}
