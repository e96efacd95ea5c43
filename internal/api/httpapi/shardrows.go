package httpapi

import (
	"reflect"
	"strconv"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

// shardsText writes a ShardsView with its shards one at a time, whichever way they are given.
type shardsText struct{ view spec.ShardsView }

func (t shardsText) write(p *pieces) error {
	v := t.view
	head, err := marshal(struct {
		Type      sharding.TypeName `json:"type"`
		Revision  sharding.Revision `json:"revision"`
		NumShards uint32            `json:"numShards"`
		Separator string            `json:"key_separator,omitempty"`
		Workers   bool              `json:"workers,omitempty"`
		Named     bool              `json:"named,omitempty"`
		Paused    int               `json:"paused,omitempty"`
	}{v.Type, v.Revision, v.NumShards, v.KeySeparator, v.Workers, v.Named, v.Paused})
	if err != nil {
		return err
	}
	p.buf = append(append(p.buf, head[:len(head)-1]...), `,"shards":[`...)
	first := true
	one := func(s *spec.ShardView) bool {
		if !first {
			p.buf = append(p.buf, ',')
		}
		first = false
		p.buf = appendShard(p.buf, s)
		return p.wrote()
	}
	for i := range v.Shards {
		if !one(&v.Shards[i]) {
			return nil
		}
	}
	if v.Rows != nil {
		v.Rows(one)
	}
	p.buf = append(p.buf, `],"regions":`...)
	if err := p.value(reflect.ValueOf(v.Regions)); err != nil {
		return err
	}
	p.buf = append(p.buf, `,"warnings":`...)
	if err := p.value(reflect.ValueOf(v.Warnings)); err != nil {
		return err
	}
	p.buf = append(p.buf, '}')
	return nil
}

// appendShard adds the text that marshal makes of a shard, in a tenth of its time: there may be 100 000.
func appendShard(b []byte, v *spec.ShardView) []byte {
	if v.Name == "" {
		b = strconv.AppendUint(append(b, `{"shard":`...), uint64(v.Shard), 10)
	} else {
		b = appendText(append(b, `{"name":`...), v.Name)
	}
	b = appendText(append(b, `,"node":`...), string(v.Node))
	b = append(append(append(b, `,"incarnation":"`...), v.Incarnation.String()...), '"')
	b = strconv.AppendUint(append(b, `,"epoch":`...), uint64(v.Epoch), 10)
	b = appendText(append(b, `,"state":`...), v.State)
	b = append(b, `,"entities":`...)
	if v.Entities == nil {
		b = append(b, "null"...)
	} else {
		b = strconv.AppendInt(b, int64(*v.Entities), 10)
	}
	b = strconv.AppendBool(append(b, `,"resident":`...), v.Resident)
	b = strconv.AppendBool(append(b, `,"local":`...), v.Local)
	b = strconv.AppendBool(append(b, `,"stale":`...), v.Stale)
	if v.Standby != "" {
		b = appendText(append(b, `,"standby":`...), string(v.Standby))
	}
	if len(v.Standbys) > 0 {
		b = append(b, `,"standbys":[`...)
		for _, node := range v.Standbys {
			b = append(appendText(b, string(node)), ',')
		}
		b[len(b)-1] = ']'
	}
	if v.MinReplicas != 0 {
		b = strconv.AppendInt(append(b, `,"minReplicas":`...), int64(v.MinReplicas), 10)
	}
	return append(b, '}')
}

// appendText adds a text in quotes.
func appendText(b []byte, s string) []byte {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c >= 0x7f || c == '"' || c == '\\' {
			text, _ := marshal(s) // a string always has a text
			return append(b, text...)
		}
	}
	return append(append(append(b, '"'), s...), '"')
}
