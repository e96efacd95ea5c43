package collection

import (
	"slices"
	"sync"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
)

// Hints learns which fields of a command's message name the keys that it reads, so that the first call can have their
// entries. A wrong hint costs a read. The zero value has none. It is safe for concurrent use.
type Hints struct {
	mu        sync.RWMutex
	byCommand map[string][]hint // the slices are never changed
}

type hint struct {
	field      string // with its quotes; "": the message itself
	collection string
}

const (
	maxHintedCommands = 1000
	maxCommandHints   = 8 // the oldest is dropped
)

func (h *Hints) of(command string) []hint {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.byCommand[command]
}

// predict returns the keys that some turns will probably read. h may be nil.
func (h *Hints) predict(turns []contract.Turn) (needs []contract.Need) {
	for i := 0; h != nil && i < len(turns); i++ {
		hints := h.of(turns[i].Command)
		if hints == nil {
			continue
		}
		eachField(turns[i].Message, func(field, value []byte) {
			for _, hint := range hints {
				if hint.field != string(field) {
					continue
				}
				if keys := keysIn(value); keys != nil {
					needs = append(needs, contract.Need{Collection: hint.collection, Keys: keys})
				}
			}
		})
	}
	return needs
}

// learn looks for the keys that some turns have needed in their messages.
func (h *Hints) learn(turns []contract.Turn, needs []contract.Need) {
	collectionOf := map[string]string{}
	for _, n := range needs {
		for _, key := range n.Keys {
			collectionOf[key] = n.Collection
		}
	}
	for _, t := range turns {
		if t.Command == "" || len(collectionOf) == 0 {
			continue
		}
		eachField(t.Message, func(field, value []byte) {
			if keys := keysIn(value); keys != nil && collectionOf[keys[0]] != "" && len(field) <= contract.MaxName {
				h.add(t.Command, hint{string(field), collectionOf[keys[0]]})
			}
		})
	}
}

func (h *Hints) add(command string, added hint) {
	h.mu.Lock()
	defer h.mu.Unlock()
	known := h.byCommand[command]
	if slices.Contains(known, added) {
		return
	}
	if h.byCommand == nil || len(h.byCommand) >= maxHintedCommands {
		h.byCommand = map[string][]hint{}
	}
	h.byCommand[command] = slices.Concat(known[max(len(known)-maxCommandHints+1, 0):], []hint{added})
}

// eachField visits the members of an object, or any other message as a whole.
func eachField(message []byte, visit func(field, value []byte)) {
	s := jsonscan.New(message)
	if s.Peek() != '{' {
		visit(nil, message)
		return
	}
	for more := s.Open(); more; more = s.Next('}') {
		visit(s.Key(), s.Skip())
	}
}

// keysIn returns the keys that a string, a number or an array of those may stand for.
func keysIn(value []byte) (keys []string) {
	s := jsonscan.New(value)
	isArray := s.Peek() == '['
	for more := !isArray || s.Open(); more && len(keys) < contract.MaxTurnReads; more = isArray && s.Next(']') {
		text := s.Skip()
		switch {
		case len(text) == 0 || len(text) > 2*contract.MaxKey:
		case text[0] == '"':
			keys = append(keys, string(jsonscan.Unquote(text)))
		case text[0]-'0' <= 9:
			keys = append(keys, string(text))
		}
	}
	return keys
}
