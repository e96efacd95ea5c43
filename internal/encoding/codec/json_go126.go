//go:build !go1.27 || !goexperiment.jsonv2

package codec

// keepRawSeparators has nothing to undo in this Go release.
func keepRawSeparators(b []byte, _ int, _ any) []byte { return b }

// FieldPath returns the Field of a json.UnmarshalTypeError, which has no keys of maps in this Go release.
func FieldPath(_ any, path string) string { return path }
