package spec

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// NamePut creates or changes a named shard. A field that is absent is kept, and null clears it.
type NamePut struct {
	Name    string                 `json:"name"`
	Data    json.RawMessage        `json:"data,omitempty" schema:"any"`
	Require Optional[string]       `json:"require,omitzero"`
	Load    Optional[DeclaredLoad] `json:"load,omitzero"`
	Paused  Optional[bool]         `json:"paused,omitzero"`
}

// Replacing returns the put that replaces every field of an old item but the pause. It has a load only if one of the
// two has, since a node of v0.10.0 refuses that field.
func (it NameItem) Replacing(old NameItem) NamePut {
	put := NamePut{Name: it.Name, Data: it.Data, Require: Some(it.Require)}
	if len(put.Data) == 0 {
		put.Data = json.RawMessage("null")
	}
	if len(it.Load)+len(old.Load) > 0 {
		put.Load = Some(it.Load)
	}
	return put
}

// Split returns the normalized fields that a put has, and the set of the others.
func (p NamePut) Split() (given protocol.NamedShard, kept protocol.NameFields, err error) {
	if len(p.Data) == 0 {
		kept |= protocol.NameData
	}
	if !p.Require.Present {
		kept |= protocol.NameRequire
	}
	if !p.Load.Present {
		kept |= protocol.NameLoad
	}
	given, err = NameItem{Name: p.Name, Data: p.Data, Require: p.Require.Value, Load: p.Load.Value}.parse()
	return given, kept, err
}

// EditRequest changes the list of a named type.
type EditRequest struct {
	Type   sharding.TypeName `path:"type,known" json:"-"`
	Put    []NamePut         `json:"put,omitempty"`
	Delete []string          `json:"delete,omitempty"`
	Pause  []string          `json:"pause,omitempty"`
	Resume []string          `json:"resume,omitempty"`
	// Revision, unless it is empty, must be that of the names that begin with Prefix.
	Revision string `json:"revision,omitempty"`
	Prefix   string `json:"prefix,omitempty"`

	// Check sets these to the request as the leader takes it.
	Edit    protocol.EditNames   `json:"-"`
	Options protocol.EditOptions `json:"-"`
}

// skipped is any JSON value, and takes no memory.
type skipped struct{}

// UnmarshalJSON implements json.Unmarshaler.
func (*skipped) UnmarshalJSON([]byte) error { return nil }

// CheckText refuses a body with too many names before it is decoded, because millions of them fit into one.
func (*EditRequest) CheckText(text []byte) error {
	var lists struct{ Put, Delete, Pause, Resume []skipped }
	_ = json.Unmarshal(text, &lists) // the decoding has the better error
	if len(lists.Put)+len(lists.Delete)+len(lists.Pause)+len(lists.Resume) > protocol.MaxEditNames {
		return errEditTooLarge
	}
	return nil
}

var errEditTooLarge = &problem.Error{
	Kind: problem.TooLarge, Hint: "divide it, or use drover shard sync",
	Detail: fmt.Sprintf("an edit may have %d names, and %d bytes of names, data and rules", protocol.MaxEditNames,
		protocol.MaxEditBytes),
}

// Check implements Checker.
func (r *EditRequest) Check(Types) error {
	names := r.Names()
	switch {
	case len(names) > protocol.MaxEditNames:
		return errEditTooLarge
	case len(names) == 0:
		return badRequest("the edit has no names", EditNames.Body.Hint)
	case r.Prefix != "" && r.Revision == "":
		return badRequest("prefix only says which names a revision covers", "add the revision, or leave it out")
	}
	r.Edit = protocol.EditNames{Type: r.Type, Delete: r.Delete, Pause: r.Pause, Resume: r.Resume}
	r.Options = protocol.EditOptions{Keep: map[string]protocol.NameFields{}, Revision: r.Revision, Prefix: r.Prefix}
	size := r.Edit.Size()
	for k := 0; k < len(r.Put) && size <= protocol.MaxEditBytes; k++ {
		if err := r.addPut(r.Put[k]); err != nil {
			return badRequest(err.Error(), "")
		}
		size += r.Edit.Put[k].Size()
	}
	if size > protocol.MaxEditBytes {
		return errEditTooLarge
	}
	return checkNames(names...)
}

func (r *EditRequest) addPut(put NamePut) error {
	given, kept, err := put.Split()
	r.Edit.Put = append(r.Edit.Put, given)
	if kept != 0 {
		r.Options.Keep[put.Name] = kept
	}
	if put.Paused.Value {
		r.Edit.Pause = append(r.Edit.Pause, put.Name)
	} else if put.Paused.Present {
		r.Edit.Resume = append(r.Edit.Resume, put.Name)
	}
	return err
}

// Confine implements Confiner.
func (r *EditRequest) Confine(bool) []string {
	if r.Revision != "" {
		return append(r.Names(), r.Prefix)
	}
	return r.Names()
}

// Names returns the names of all lists.
func (r *EditRequest) Names() []string {
	return slices.Concat(r.putNames(), r.Delete, r.Pause, r.Resume)
}

func (r *EditRequest) putNames() []string {
	names := make([]string, len(r.Put))
	for k := range r.Put {
		names[k] = r.Put[k].Name
	}
	return names
}

// AuditDetail implements AuditDetailer. It has the first name of each list, and no data.
func (r *EditRequest) AuditDetail() string {
	var parts []string
	for k, names := range [...][]string{r.putNames(), r.Delete, r.Pause, r.Resume} {
		verb := [...]string{"put", "delete", "pause", "resume"}[k]
		if len(names) == 1 {
			parts = append(parts, fmt.Sprintf("%s %q", verb, names[0]))
		} else if len(names) > 1 {
			parts = append(parts, fmt.Sprintf("%s %q and %d more", verb, names[0], len(names)-1))
		}
	}
	return strings.Join(parts, ", ")
}

// EditView is the reply of PATCH /shards/{type}. It compares the edit with the list just before.
type EditView struct {
	Created int      `json:"created"`
	Changed int      `json:"changed"` // by a put, a pause or a resume
	Deleted int      `json:"deleted"`
	Missing []string `json:"missing"` // the names in delete that the list did not have
	// Revision is that just after the edit. It is absent unless the request had one.
	Revision string `json:"revision,omitempty"`
}
