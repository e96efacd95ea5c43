package pluginapi

import "strconv"

// DecodeTerms reads the output of drover_terms about a snapshot. It returns nil if the strategy is no policy. The
// result may share data's memory. The error is a *Failure if the strategy says that it failed, and a *DecodeError
// otherwise.
func DecodeTerms(data []byte, s *Snapshot) (*Terms, error) {
	r := &outputReader{reader: reader{data: data, alias: true}}
	if r.null() {
		return nil, r.end()
	}
	t := &Terms{}
	err := r.output("terms", func(key string) (err error) {
		switch key {
		case "budget":
			t.Budget, err = r.uint()
		case "tolerance":
			t.Tolerance, err = r.uint()
		case "priced":
			t.Priced, err = r.boolean()
		case "terms":
			err = r.list(func() error {
				if len(t.List) == MaxTerms {
					return r.fail("want at most " + strconv.Itoa(MaxTerms) + " terms")
				}
				term, err := r.term(s)
				t.List = append(t.List, term)
				return err
			})
		default:
			err = r.skip(0)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return t, nil
}

func (r *outputReader) term(s *Snapshot) (t Term, err error) {
	selective, grouped := false, false
	err = r.fields(r.few(func(key string) (err error) {
		switch key {
		case "kind":
			var kind string
			kind, err = r.text()
			t.Kind = TermKind(kind)
		case "name":
			t.Name, err = r.text()
		case "of":
			t.Of, err = r.text()
		case "percent":
			t.Percent, err = r.uint()
		case "hard":
			t.Hard, err = r.boolean()
		case "groups":
			grouped = true
			t.Groups, err = r.uint32s()
		case "nodes":
			t.Nodes, err = r.uint64s()
		case "shards":
			selective = true
			t.Shards, err = r.bytes(majorBytes, "a byte string")
		default:
			err = r.skip(0)
		}
		return err
	}))
	switch {
	case err != nil:
		return t, err
	case t.Kind == "":
		return t, r.fail("want a kind")
	case len(t.Nodes) != len(s.Nodes):
		return t, r.fail("want a figure for each of " + strconv.Itoa(len(s.Nodes)) + " nodes")
	case selective && len(t.Shards) != (len(s.Owners)+7)/8:
		return t, r.fail("want a bit for each of " + strconv.Itoa(len(s.Owners)) + " shards")
	case grouped && len(t.Groups) != len(s.Owners):
		return t, r.fail("want a group for each of " + strconv.Itoa(len(s.Owners)) + " shards")
	}
	return t, nil
}
