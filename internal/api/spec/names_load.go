package spec

import (
	"encoding/json"
	"errors"
)

// DeclaredLoad has the values that a name declares, by metric.
type DeclaredLoad map[string]float64

var errLoadForm = errors.New(`a load is an object with one number for each metric: write it like {"heap_mb":300}`)

// UnmarshalJSON implements json.Unmarshaler. A metric that is null, as an empty column of a table gives it, is left
// out: its value is unknown, and not 0.
func (l *DeclaredLoad) UnmarshalJSON(text []byte) error {
	var values map[string]*float64
	if json.Unmarshal(text, &values) != nil {
		return errLoadForm
	}
	*l = DeclaredLoad{}
	for metric, value := range values {
		if value != nil {
			(*l)[metric] = *value
		}
	}
	return nil
}
