package builtin

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"unicode/utf8"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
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

// AppendPreformatted implements codec.Preformatted. A document is checked and compacted before it is stored.
func (r *KVReply) AppendPreformatted(b codec.Buffer) []byte {
	if r.Version == nil || len(r.Doc) == 0 {
		return nil
	}
	head := append(strconv.AppendUint(append(b, `{"version":`...), *r.Version, 10), `,"doc":`...)
	return bytes.Join([][]byte{head, r.Doc, {'}'}}, nil)
}

// KVSwap puts a document in the place of the one with a version; 0: where the entity has no state. Both fields are
// required.
type KVSwap struct {
	Version *uint64  `json:"version"`
	Put     Document `json:"put"`
}

// The commands of a kv: {"get":true}, {"put":doc}, {"patch":merge patch}, {"delete":true} and
// {"cas":{"version":n,"put":doc}}. replace and merge are put and patch, but reply with the version alone.
var (
	KVGet    = durable.Command[KVState, bool, KVReply]{Name: "get"}
	KVPut    = durable.Command[KVState, Document, KVReply]{Name: "put"}
	KVPatch  = durable.Command[KVState, Document, KVReply]{Name: "patch"}
	KVDelete = durable.Command[KVState, bool, KVReply]{Name: "delete"}
	KVCas    = durable.Command[KVState, KVSwap, KVReply]{Name: "cas"}

	KVReplace = durable.Command[KVState, Document, KVReply]{Name: "replace"}
	KVMerge   = durable.Command[KVState, Document, KVReply]{Name: "merge"}
)

func kv() sharding.Kind {
	return durable.New(KV, durable.Options[KVState]{},
		durable.Read(orNull(KVGet), func(s *KVState, _ *durable.Turn, _ *bool) (KVReply, error) {
			return s.reply(), nil
		}),
		durable.On(KVPut, func(s *KVState, t *durable.Turn, doc Document) (KVReply, error) { return s.put(t, doc) }),
		durable.On(KVPatch, func(s *KVState, t *durable.Turn, doc Document) (KVReply, error) {
			return s.patch(t, doc)
		}),
		durable.On(KVReplace, func(s *KVState, t *durable.Turn, doc Document) (KVReply, error) {
			return versionOnly(s.put(t, doc))
		}),
		durable.On(KVMerge, func(s *KVState, t *durable.Turn, patch Document) (KVReply, error) {
			return versionOnly(s.patch(t, patch))
		}),
		durable.On(KVDelete, func(s *KVState, t *durable.Turn, confirmed bool) (KVReply, error) {
			if !confirmed {
				return KVReply{}, errNoDelete
			}
			if s.Doc != nil {
				return s.store(t, nil), nil
			}
			return s.reply(), nil
		}),
		durable.On(KVCas, func(s *KVState, t *durable.Turn, swap KVSwap) (KVReply, error) {
			if swap.Version == nil || swap.Put == nil {
				return KVReply{}, errPartialSwap
			}
			if *swap.Version != s.Version {
				return KVReply{Conflict: new(s.Version)}, nil
			}
			return s.put(t, swap.Put)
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

func versionOnly(r KVReply, err error) (KVReply, error) { return KVReply{Version: r.Version}, err }

func (s *KVState) put(t *durable.Turn, doc Document) (KVReply, error) {
	doc, err := compacted(doc)
	if err != nil {
		return KVReply{}, err
	}
	return s.store(t, doc), nil
}

func (s *KVState) patch(t *durable.Turn, patch Document) (KVReply, error) {
	doc, err := compacted(patch)
	if err == nil {
		doc, err = merged(s.Doc, doc)
	}
	if err != nil {
		return KVReply{}, err
	}
	return s.store(t, doc), nil
}

func (s *KVState) store(t *durable.Turn, doc Document) KVReply {
	s.Version, s.Doc = uint64(s.Revision().Next(t)), doc
	return s.reply()
}

// compacted checks a message, and returns it without white space.
func compacted(doc Document) (Document, error) {
	if !utf8.Valid(doc) {
		return nil, errNoJSON
	} else if jsonscan.IsCompact(doc) {
		return doc, nil
	}
	var b bytes.Buffer
	err := json.Compact(&b, doc)
	if err != nil || b.Len() == 0 {
		return nil, errNoJSON
	}
	return b.Bytes(), nil
}
