//go:build wasip1

// Command policy evens out the samples that the servers scrape.
package main

import (
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/pluginapi/policy"
)

type scrapers struct{ policy.Strategy[scrapers] }

func (scrapers) Policy(*policy.Config) policy.Policy {
	return policy.Policy{Name: "scrapers", Balance: []policy.Load{{Of: "samples"}}}
}

func init() { pluginapi.Register(scrapers{}) }

func main() {}
