package builtin

import (
	"bytes"
	"encoding/json"
	"fmt"
	"unicode/utf8"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// KV is the name of the kind that keeps one JSON document an entity.
const KV = "kv"

// Document is JSON text.
type Document = json.RawMessage

// KVState is what a kv keeps. The version grows with every change, also when the document is deleted: who has seen a
// version never mistakes another document for it.
type KVState struct {
	Version uint64
	Doc     Document
}

// Revision implements keeper.Revised.
func (s *KVState) Revision() *keeper.Revision { return (*keeper.Revision)(&s.Version) }

// KVReply answers every command of a kv: with the document after it, or with the version that there is instead of the
// one that was expected.
type KVReply struct {
	Version  *uint64  `json:"version,omitempty"`
	Doc      Document `json:"doc,omitempty"`
	Conflict *uint64  `json:"conflict,omitempty"`
}

// KVSwap puts a document in the place of the one with a version; 0: where there never was one. Both fields are
// required.
type KVSwap struct {
	Version *uint64  `json:"version"`
	Put     Document `json:"put"`
}

// The commands of a kv: {"get":true}, {"put":doc}, {"patch":merge patch}, {"delete":true} and
// {"cas":{"version":n,"put":doc}}.
var (
	KVGet    = durable.Command[KVState, bool, KVReply]{Name: "get"}
	KVPut    = durable.Command[KVState, Document, KVReply]{Name: "put"}
	KVPatch  = durable.Command[KVState, Document, KVReply]{Name: "patch"}
	KVDelete = durable.Command[KVState, bool, KVReply]{Name: "delete"}
	KVCas    = durable.Command[KVState, KVSwap, KVReply]{Name: "cas"}
)

func kv() sharding.Kind {
	return durable.New(KV, durable.Options[KVState]{},
		durable.Read(orNull(KVGet), func(s *KVState, _ *durable.Turn, _ *bool) (KVReply, error) {
			return s.reply(), nil
		}),
		durable.On(KVPut, func(s *KVState, _ *durable.Turn, doc Document) (KVReply, error) { return s.put(doc) }),
		durable.On(KVPatch, func(s *KVState, _ *durable.Turn, patch Document) (KVReply, error) {
			doc, err := merged(s.Doc, patch)
			if err != nil {
				return KVReply{}, errNoJSON
			}
			return s.put(doc)
		}),
		durable.On(KVDelete, func(s *KVState, _ *durable.Turn, confirmed bool) (KVReply, error) {
			if !confirmed {
				return KVReply{}, errNoDelete
			}
			if s.Doc != nil {
				s.Version, s.Doc = s.Version+1, nil
			}
			return s.reply(), nil
		}),
		durable.On(KVCas, func(s *KVState, _ *durable.Turn, swap KVSwap) (KVReply, error) {
			if swap.Version == nil || swap.Put == nil {
				return KVReply{}, errPartialSwap
			}
			if *swap.Version != s.Version {
				return KVReply{Conflict: new(s.Version)}, nil
			}
			return s.put(swap.Put)
		}),
	)
}

var (
	errNoJSON      = fmt.Errorf("%w: want a JSON document", sharding.ErrBadMessage)
	errNoDelete    = fmt.Errorf(`%w: delete is false: send {"delete":true} to delete`, sharding.ErrBadMessage)
	errPartialSwap = fmt.Errorf(`%w: cas needs "version" and "put": send {"cas":{"version":N,"put":DOCUMENT}}`,
		sharding.ErrBadMessage)
)

func (s *KVState) reply() KVReply {
	doc := s.Doc
	if doc == nil {
		doc = Document("null")
	}
	return KVReply{Version: new(s.Version), Doc: doc}
}

func (s *KVState) put(doc Document) (KVReply, error) {
	var b bytes.Buffer
	if json.Compact(&b, doc) != nil || b.Len() == 0 || !utf8.Valid(doc) {
		return KVReply{}, errNoJSON
	}
	s.Version++
	s.Doc = b.Bytes()
	return s.reply(), nil
}
