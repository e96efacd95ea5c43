package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/sharding"
)

// The cluster stores some keys of node.toml, such as a type's rules and its strategy. A node must apply an edit of
// such a key, but must not bring back an old value merely because its file is outdated. So it compares its file with
// its own previous one, and not with the cluster:
//
//  1. The first values of a section are only recorded.
//  2. A key with another value than the recorded one becomes pending.
//  3. It stays pending, across restarts too, until the cluster has taken it.
//  4. If the cluster refuses it, the cluster's own value is recorded. Once that changes, somebody has made a later
//     decision, and the key is no longer pending. Nor is it if the file takes the refused edit back.
//
// An edit reaches the nodes at different times, and must take effect only once: a late node would otherwise undo what
// was decided since. So a node first asks the others for their earlier values, and skips an edit that one has made.

const previousFile = "previous-config.json"

// Values are the values of a section's keys, in any form that is equal if they are. A missing key has the value "".
type Values map[string]string

// FixedKeys are the keys of a type that the cluster has accepted from this node, and that a restart cannot change.
type FixedKeys struct {
	// Shards are the numbers that the type is known to have had, the present one last. A named type has none.
	Shards       []uint32 `json:"shards,omitempty"`
	KeySeparator string   `json:"key_separator,omitempty"`
	Persistence  string   `json:"persistence,omitempty"` // empty if the type stores nothing, or is not hosted here
	Workers      bool     `json:"workers,omitempty"`
	Named        bool     `json:"named,omitempty"`
}

// AppliedValue is a value of a node's file, and the time at which the cluster has dealt with that edit.
type AppliedValue struct {
	Value string `json:"value" cbor:"0,keyasint"`
	// At is in ms since 1970, on the cluster's clock. It is 0 for a first value, and for a pending one.
	At int64 `json:"at,omitempty" cbor:"1,keyasint,omitempty"`
}

type previousKey struct {
	AppliedValue
	Pending bool `json:"pending,omitempty"`
	// RefusedAt is the value that the cluster had when it first refused Value. It is nil unless Pending.
	RefusedAt *string `json:"refused_at,omitempty"`
	// Earlier are the last values before Value that were not left pending, oldest first. A pending key has one.
	Earlier []AppliedValue `json:"earlier,omitempty"`
}

// maxEarlier bounds previousKey.Earlier.
const maxEarlier = 16

// from returns the value that a pending one replaces.
func (k previousKey) from() AppliedValue {
	if len(k.Earlier) == 0 {
		return AppliedValue{}
	}
	return k.Earlier[len(k.Earlier)-1]
}

// edited returns the key after the file has got another value.
func (k previousKey) edited(value string) previousKey {
	next := previousKey{AppliedValue: AppliedValue{Value: value}, Pending: true, Earlier: k.Earlier}
	if !k.Pending {
		kept := k.Earlier[max(len(k.Earlier)-maxEarlier+1, 0):]
		next.Earlier = append(slices.Clone(kept), k.AppliedValue)
		return next
	}
	// A registration may have brought a type's first rule into the log, although setting it was refused.
	hadNoEffect := k.RefusedAt != nil && *k.RefusedAt != k.Value
	if hadNoEffect && k.from().Value == value {
		return previousKey{AppliedValue: k.from(), Earlier: k.Earlier[:max(len(k.Earlier)-1, 0)]}
	}
	return next
}

// appliedAt returns when another node has applied the edit of a pending key, or 0 if it has not. That node must have
// got the new value after this one got its previous value, and must not have returned to the previous one since.
func (k previousKey) appliedAt(history []AppliedValue) int64 {
	from := k.from()
	for _, v := range slices.Backward(history) {
		switch {
		case v.Value == from.Value || v.At <= from.At:
			return 0
		case v.Value == k.Value:
			return v.At
		}
	}
	return 0
}

// History has the values that each key has had in a node's file and that are not pending, oldest first, by section.
type History map[string]map[string][]AppliedValue

type previousRecord struct {
	Sections map[string]map[string]previousKey `json:"sections"`
	Fixed    map[sharding.TypeName]FixedKeys   `json:"fixed,omitempty"`
}

// PreviousConfig is the record of the configuration that a node had last. Any goroutine may use it, but each section
// must have one owner. If the disk fails, it logs that, and works from memory until a later write succeeds.
type PreviousConfig struct {
	file string
	now  func() time.Time
	log  *slog.Logger

	mu      sync.Mutex
	record  previousRecord
	unsaved bool // the last write has failed
}

// OpenPreviousConfig reads the record in a data_dir, which need not have one. It writes nothing. now is the
// cluster's clock, which only Done reads.
func OpenPreviousConfig(dir string, now func() time.Time, log *slog.Logger) (*PreviousConfig, error) {
	p := &PreviousConfig{file: filepath.Join(dir, previousFile), now: now, log: log}
	stored, err := os.ReadFile(p.file)
	if err == nil {
		err = json.Unmarshal(stored, &p.record)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot read %s (%w): if it is damaged, delete it; the next start then applies no "+
			"change of node.toml to the cluster", p.file, err)
	}
	if p.record.Sections == nil {
		p.record.Sections = map[string]map[string]previousKey{}
	}
	return p, nil
}

// Begin records the values of a section, unless it has some.
func (p *PreviousConfig) Begin(section string, values Values) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.record.Sections[section] != nil {
		return
	}
	keys := map[string]previousKey{}
	for name, value := range values {
		keys[name] = previousKey{AppliedValue: AppliedValue{Value: value}}
	}
	p.record.Sections[section] = keys
	p.save()
}

// Differs reports whether some key has another value than the recorded one.
func (p *PreviousConfig) Differs(section string, values Values) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.differing(section, values)) > 0
}

func (p *PreviousConfig) differing(section string, values Values) []string {
	keys := p.record.Sections[section]
	names := slices.AppendSeq(slices.Collect(maps.Keys(keys)), maps.Keys(values))
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return keys[name].Value == values[name] })
}

// Update records the values of a section that has begun. Those that differ become pending.
func (p *PreviousConfig) Update(section string, values Values) {
	p.mu.Lock()
	defer p.mu.Unlock()
	changed := p.differing(section, values)
	for _, name := range changed {
		p.record.Sections[section][name] = p.record.Sections[section][name].edited(values[name])
	}
	if len(changed) > 0 || p.unsaved {
		p.save()
	}
}

// Pending returns the keys of a section that the cluster has yet to take, sorted.
func (p *PreviousConfig) Pending(section string) (names []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, key := range p.record.Sections[section] {
		if key.Pending {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Done records that some keys are no longer pending.
func (p *PreviousConfig) Done(section string, names ...string) {
	p.change(section, names, func(key *previousKey) {
		if key.Pending {
			key.At = max(p.now().UnixMilli(), key.from().At+1)
			key.Pending, key.RefusedAt = false, nil
		}
	})
}

// Refused records that the cluster has refused some pending keys, while its own value was current.
func (p *PreviousConfig) Refused(section, current string, names ...string) {
	p.change(section, names, func(key *previousKey) {
		if key.Pending && key.RefusedAt == nil {
			key.RefusedAt = &current
		}
	})
}

// Superseded reports whether the cluster has refused a key, and has got another value since.
func (p *PreviousConfig) Superseded(section, current, name string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	was := p.record.Sections[section][name].RefusedAt
	return was != nil && *was != current
}

// History returns this node's, for the keys that have been edited.
func (p *PreviousConfig) History() History {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := History{}
	for section, keys := range p.record.Sections {
		all[section] = map[string][]AppliedValue{}
		for name, key := range keys {
			if len(key.Earlier) == 0 {
				continue
			}
			all[section][name] = slices.Clone(key.Earlier)
			if !key.Pending {
				all[section][name] = append(all[section][name], key.AppliedValue)
			}
		}
	}
	return all
}

// SkipIfApplied reports whether another node has applied the edit of a pending key. The key is then no longer pending.
func (p *PreviousConfig) SkipIfApplied(others []History, section, name string) (skipped bool) {
	p.change(section, []string{name}, func(key *previousKey) {
		var at int64
		for _, h := range others {
			at = max(at, key.appliedAt(h[section][name]))
		}
		skipped = key.Pending && at > 0
		if skipped {
			key.At, key.Pending, key.RefusedAt = at, false, nil
		}
	})
	return skipped
}

func (p *PreviousConfig) change(section string, names []string, edit func(*previousKey)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	keys, changed := p.record.Sections[section], false
	for _, name := range names {
		key := keys[name]
		edit(&key)
		if !reflect.DeepEqual(key, keys[name]) {
			keys[name], changed = key, true
		}
	}
	if changed {
		p.save()
	}
}

// Fixed returns the fixed keys of a type, or false if the node did not have the type when it last ran.
func (p *PreviousConfig) Fixed(t sharding.TypeName) (FixedKeys, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	keys, known := p.record.Fixed[t]
	return keys, known
}

// SetFixed replaces the fixed keys of all types. The caller must not change them afterwards.
func (p *PreviousConfig) SetFixed(all map[sharding.TypeName]FixedKeys) {
	p.mu.Lock()
	defer p.mu.Unlock()
	same := maps.EqualFunc(all, p.record.Fixed, func(a, b FixedKeys) bool { return reflect.DeepEqual(a, b) })
	if !same {
		p.record.Fixed = all
		p.save()
	}
}

func (p *PreviousConfig) save() {
	text, err := json.MarshalIndent(p.record, "", "  ")
	if err == nil {
		err = WriteFile(p.file, append(text, '\n'))
	}
	if err != nil && !p.unsaved {
		p.log.Warn("cannot record the configuration in data_dir; retrying", "error", err)
	}
	p.unsaved = err != nil
}
