package config

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestShowHidesTheQueriesOfURLs(t *testing.T) {
	c := Default()
	c.Types, c.Routees = []Type{DefaultType()}, []Routee{DefaultRoutee()}
	c.Types[0].URL, c.Routees[0].URL = "http://localhost/a?code=hunter2", "http://localhost/b?code=hunter2"
	for _, text := range []string{c.Show(), fmt.Sprint(c.Tree())} {
		assert.NotContains(t, text, "hunter2")
		assert.Contains(t, text, "http://localhost/a?REDACTED")
	}
}
