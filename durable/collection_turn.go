package durable

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"sync"

	"github.com/droverhq/drover/internal/data/codec"
	"github.com/droverhq/drover/internal/data/collection"
	"github.com/droverhq/drover/internal/service/contract"
)

// This file has what a turn of Go code keeps about its collections, in a node or in a service.

// turnEntries is made by the turn's first use of a collection.
type turnEntries struct {
	view    *collection.View
	stopped error             // why the turn cannot proceed; it counts even if the handler recovers
	newer   map[entryID]image // the entries that were read, and have fields that this program does not know
}

type entryID struct{ collection, key string }

// viewSource provides the stored data that a turn reads on demand.
type viewSource interface {
	// newView returns the entity's collections. The view buffers the turn's writes.
	newView() (*collection.View, error)
	// pastEvents returns a page of the events that follow a number.
	pastEvents(after uint64) (events []happenedAt, more bool, err error)
}

// turnStopped is the panic that unwinds a handler.
type turnStopped struct{}

var errReadWrites = errors.New("the command is declared with durable.Read, so it cannot change a collection: " +
	"declare it with durable.On")

// view returns the turn's view, for the use of one collection.
func (w *work) view(name string) *collection.View {
	if w.entries == nil {
		w.entries = &turnEntries{}
		w.entries.view, w.entries.stopped = w.source.newView()
	}
	if w.entries.stopped != nil {
		w.stop(w.entries.stopped)
	}
	if !contract.IsCollectionName(name) {
		w.stop(fmt.Errorf("the collection %.80q needs another name: %s", name, contract.CollectionNameRule))
	}
	return w.entries.view
}

// stop ends the turn with an error. It does not return.
func (w *work) stop(err error) {
	w.entries.stopped = err
	panic(turnStopped{})
}

func (w *work) checkRead(err error) {
	if err != nil {
		w.stop(entriesError(err))
	}
}

// entriesError converts an error of package collection. All but a limit may pass.
func entriesError(err error) error {
	if collection.IsLimit(err) {
		return &refusalError{Code: "too-large", Text: err.Error()}
	}
	return &unavailable{err}
}

// usedView returns the turn's view, or nil if it has used no collection.
func (w *work) usedView() *collection.View {
	if w.entries == nil {
		return nil
	}
	return w.entries.view
}

// call runs the kind's migration and a handler. If the turn was stopped, it returns no error, and w.err says why.
func (w *work) call(ctx context.Context, h handler, state any, message []byte) (reply []byte, err error) {
	w.state = state
	defer func() {
		if w.entries != nil && w.entries.stopped != nil {
			_ = recover()
			reply, err, w.err = nil, nil, w.entries.stopped
		}
	}()
	if w.kind.migrate != nil {
		w.migrated = w.kind.migrate(ctx, w, state) || w.usedView().Pending() > 0
	}
	before := w.usedView().Pending()
	reply, err = h.do(ctx, w, state, message)
	if h.reads && w.usedView().Pending() > before {
		w.fail(errReadWrites)
	}
	return reply, err
}

// decodeEntry reads a value into a pointer to a zero value.
func (w *work) decodeEntry(name, key string, text []byte, into any) {
	strict := json.NewDecoder(bytes.NewReader(text))
	strict.DisallowUnknownFields()
	err := strict.Decode(into)
	if err == nil {
		return
	}
	reflect.ValueOf(into).Elem().SetZero()
	var known []byte
	err = json.Unmarshal(text, into)
	if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok { // its text may quote the value
		err = fmt.Errorf("the field %q is no %s", mismatch.Field, mismatch.Type)
	} else if err == nil {
		known, err = codec.JSON(nil, into)
	}
	if err != nil {
		w.stop(fmt.Errorf("the entry %.80q of %s cannot be read: %w: entries have no versions, so their type must "+
			"stay compatible", key, name, textOnly(err)))
	}
	if w.entries.newer == nil {
		w.entries.newer = map[entryID]image{}
	}
	w.entries.newer[entryID{name, key}] = image{all: text, known: known}
}

// entryProblems has the result of jsonProblem for each type of value.
var entryProblems sync.Map

// encodeEntry returns the JSON of the value behind a pointer.
func (w *work) encodeEntry(name, key string, value any) []byte {
	t := reflect.TypeOf(value).Elem()
	problem, known := entryProblems.Load(t)
	if !known {
		problem = jsonProblem(t, t.String(), map[reflect.Type]bool{})
		entryProblems.Store(t, problem)
	}
	if problem != "" {
		w.stop(fmt.Errorf("JSON cannot hold the entries of %s: %s", name, problem))
	}
	text, err := verifiedJSON(value)
	if err == nil && len(text) <= contract.MaxValue && !contract.IsState(text) {
		err = errors.New("it is not JSON in UTF-8")
	}
	if err != nil {
		w.stop(fmt.Errorf("an entry of %s cannot be stored: %w", name, err))
	}
	read, hasUnknown := w.entries.newer[entryID{name, key}]
	if !hasUnknown {
		return text
	}
	all := mergeJSON(t, read.all, read.known, text)
	if !readsAs(t, all, text) {
		w.stop(errUnknownFields("an entry of " + name))
	}
	return all
}

// deleteEntry removes an entry of a collection, with its unknown fields.
func (w *work) deleteEntry(name, key string) {
	view := w.view(name)
	if contract.IsKey(key) {
		delete(w.entries.newer, entryID{name, key})
		view.Write(contract.Write{Collection: name, Key: key})
	}
}
