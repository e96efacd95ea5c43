package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/savedtext"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/encoding/jsonvalue"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// maxSyncItem bounds the text of one name in the input.
const maxSyncItem = 64 << 10

// syncItem is a name in the input of a sync.
type syncItem struct {
	spec.NameItem
	Paused *bool `json:"paused,omitempty"` // nil keeps the pause
}

// syncInput is a whole input, with normalized items.
type syncInput struct {
	items   []syncItem
	isArray bool // so it was not cut off
}

func openSyncInput(cmd *cobra.Command, path, prefix string) (syncInput, error) {
	in := cmd.InOrStdin()
	if path != standardStream {
		f, err := os.Open(path)
		if err != nil {
			return syncInput{}, command.UsageError(err, "name a file of JSON, or - for standard input")
		}
		defer f.Close()
		in = f
	}
	input, err := readSyncInput(in, prefix)
	if err != nil {
		return input, command.UsageError(err, "nothing was changed")
	}
	return input, nil
}

// readSyncInput stops at the limits that every type has.
func readSyncInput(in io.Reader, prefix string) (syncInput, error) {
	var items []syncItem
	lineOf, size := map[string]int{}, 0
	isArray, err := savedtext.EachValue(in, maxSyncItem, func(value savedtext.Line) error {
		it, err := parseSyncItem(value.Text)
		size += it.Shard().ListedSize()
		switch {
		case err != nil:
			return err
		case lineOf[it.Name] != 0:
			return fmt.Errorf("the name %q is in line %d too: keep one", it.Name, lineOf[it.Name])
		case !strings.HasPrefix(it.Name, prefix):
			return fmt.Errorf("the name %q does not begin with --prefix %q", it.Name, prefix)
		case len(items) == sharding.MaxShards || size > protocol.MaxNameBytes:
			return fmt.Errorf("a type may have %d names, and %d bytes of names and data: use several types",
				sharding.MaxShards, protocol.MaxNameBytes)
		}
		items, lineOf[it.Name] = append(items, it), value.Number
		return nil
	})
	return syncInput{items, isArray}, err
}

func parseSyncItem(text []byte) (syncItem, error) {
	it, err := jsonvalue.Decode[syncItem](text)
	if err != nil {
		return it, explainSyncItem(text, err)
	}
	if it.Name == "" {
		return it, errors.New(`it has no name: write it like {"name":"gate-3"}`)
	}
	err = it.Normalize()
	return it, err
}

// explainSyncItem says why a text does not decode.
func explainSyncItem(text []byte, err error) error {
	var fields map[string]json.RawMessage
	if json.Unmarshal(text, &fields) != nil || fields == nil {
		if json.Valid(text) {
			return errors.New(`it is not a JSON object: write one for each name, like {"name":"gate-3"}`)
		}
		return fmt.Errorf(`it is cut off, or not one JSON object like {"name":"gate-3"}: %w`,
			cmp.Or(savedtext.OddJSON(text), err))
	}
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		switch key {
		case "data":
		case "name", "require":
			if json.Unmarshal(fields[key], new(string)) != nil {
				return fmt.Errorf("the field %q is not a string: quote it, or cast it in SQL, as in id::text", key)
			}
		case "load":
			if err := json.Unmarshal(fields[key], new(spec.DeclaredLoad)); err != nil {
				var name string
				_ = json.Unmarshal(fields["name"], &name) // it only helps to find the item
				return fmt.Errorf("the name %.253q: %w", name, err)
			}
		case "paused":
			if json.Unmarshal(fields[key], new(bool)) != nil {
				return fmt.Errorf("the field %q is not true or false: write one of them, or leave it out", key)
			}
		default:
			return fmt.Errorf(`the field %.64q is not name, data, require, load or paused: nest your own fields `+
				`under "data", as in select json_build_object('name', c.id::text, 'data', c) from cameras c`, key)
		}
	}
	return fmt.Errorf("it has a field twice, or text that is not valid Unicode: %w", err)
}

// mergeChanges returns a list with the changes between two inputs, and with the names of the newer one that it lacks.
func mergeChanges(list []spec.NameView, older, newer []syncItem) []syncItem {
	merged, was := map[string]syncItem{}, map[string]syncItem{}
	for _, it := range older {
		was[it.Name] = it
	}
	for _, s := range list {
		merged[s.Name] = syncItem{NameItem: s.NameItem}
	}
	for _, it := range newer {
		_, listed := merged[it.Name]
		if !listed || !reflect.DeepEqual(it, was[it.Name]) {
			merged[it.Name] = it
		}
		delete(was, it.Name)
	}
	for removed := range was {
		delete(merged, removed)
	}
	return slices.Collect(maps.Values(merged))
}
