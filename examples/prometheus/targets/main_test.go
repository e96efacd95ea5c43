package main

import (
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

// A missed scrape is a gap only if the target changed servers without an overlap, while the others were scraped.
func TestGaps(t *testing.T) {
	// Each word is an interval, and lists the servers that scrape target 0. In "-" none does, and in "stall" no target
	// is scraped.
	for story, want := range map[string]status{
		"a ab b":          {},
		"a b":             {},
		"a - - b b":       {Missed: 2, Gaps: map[string]int{"a": 2}},
		"a - - a":         {Missed: 2},
		"a - ba b":        {Missed: 1},
		"a stall stall b": {Missed: 2 * count},
	} {
		synctest.Test(t, func(t *testing.T) {
			var all targets
			scrape := func(target int, server string) {
				r := httptest.NewRequest("GET", "/?server="+server, nil)
				r.SetPathValue("target", strconv.Itoa(target))
				all.scrape(httptest.NewRecorder(), r)
			}
			for servers := range strings.FieldsSeq(story) {
				time.Sleep(interval)
				if servers == "stall" {
					continue
				}
				for _, server := range strings.Trim(servers, "-") {
					scrape(0, string(server))
				}
				for target := 1; target < count; target++ {
					scrape(target, "c")
				}
			}
			got := all.status()
			assert.Equal(t, want.Missed, got.Missed, story)
			assert.Len(t, got.Gaps, len(want.Gaps), story)
			assert.Equal(t, want.Gaps["a"], got.Gaps["a"], story)
		})
	}
}
