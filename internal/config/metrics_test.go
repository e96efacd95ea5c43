package config

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestLoadKeys(t *testing.T) {
	problem := func(load ...string) string {
		set := []string{"name=a"}
		for _, s := range load {
			set = append(set, "type.doc.load."+s)
		}
		doc := DefaultType()
		doc.Name, doc.Entity, doc.URL = "doc", EntityProxy, "http://127.0.0.1:1234"
		doc.Proxy.Listen, doc.Proxy.Key = "0.0.0.0:8000", "path:/{key}"
		_, err := Load(Options{Types: []Type{doc}, Set: set})
		if errs, _ := errors.AsType[Errors](err); len(errs) == 1 {
			return errs[0].Key
		}
		assert.NoError(t, err)
		return ""
	}
	const url, one = "url=http://localhost:1234/load", `metrics=["a"]`
	assert.Empty(t, problem(url, `metrics=["a", "b.c", "d_e", "f-g"]`))
	assert.Empty(t, problem("url=http://localhost:1235", one), "another server needs no path")
	for _, load := range [][]string{
		{one}, {"url=/load", one}, {"url=http://u:p@h/x", one}, {"url=http://h:1234", one},
	} {
		assert.Equal(t, "type.doc.load.url", problem(load...), load)
	}
	for _, names := range []string{`[]`, `["a", "b", "c", "d", "e"]`, `["a", "a"]`, `["<a>"]`, `[""]`, `["sent"]`} {
		assert.Contains(t, problem(url, "metrics="+names), "type.doc.load.metrics", names)
	}
}

// Only a file for another program may leave the metrics to a function.
func TestCheckOfAFileWithoutLoadURL(t *testing.T) {
	entry := DefaultType()
	entry.Name, entry.Entity, entry.Load.Metrics = "t", "counter", []string{"cost"}
	_, err := Load(Options{Types: []Type{entry}, Foreign: true})
	assert.ErrorContains(t, err, "load.url")
	entry.Entity = "room"
	c, err := Load(Options{Types: []Type{entry}, Foreign: true})
	if assert.NoError(t, err) {
		assert.Regexp(t, "load.url.*drover run refuses it", c.Warnings())
	}
}
