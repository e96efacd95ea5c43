package jsonvalue

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

// A whole number is one however it is written, and nothing is rounded to become one.
func TestWholeNumbers(t *testing.T) {
	for text, want := range map[string]int64{
		"100.0": 100, "1e2": 100, "1.50E+01": 15, "-3.000": -3, "-0.0": 0, "1200e-2": 12, "0.05e2": 5,
		"9007199254740993": 9007199254740993,
	} {
		got, err := Decode[int64]([]byte(text))
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
	}
	for _, text := range []string{
		"1.5", "1.00000000000000000001", "0.99999999999999999999", "1e-999", "1e999", "9007199254740993.0",
		"1.23457E+17", `"1.0"`, "1.0 2", "1.0]",
	} {
		_, err := Decode[int64]([]byte(text))
		require.Error(t, err, text)
	}
}

// Texts and fractions beside such a number stay as they are, and unknown keys are still refused.
func TestTheRestStays(t *testing.T) {
	type message struct {
		N    []uint8
		Text string
		F    float64
	}
	got, err := Decode[message]([]byte(`{"text": "\" 1.0", "n": [ 1.0 ,2e1], "f": 2.5}`))
	require.NoError(t, err)
	require.Equal(t, message{N: []uint8{1, 20}, Text: `" 1.0`, F: 2.5}, got)

	_, err = Decode[message]([]byte(`{"n": [1.0], "other": 1}`))
	require.ErrorContains(t, err, `unknown field "other"`)
}

func TestIntegersAreReadAsByTheGeneralPath(t *testing.T) {
	texts := []string{"", "0", "00", "01", "7", "-7", "+7", "7 ", "1e2", "1:", "1/", "999999999", "9999999999"}
	for _, text := range texts {
		want, err := decode[int64]([]byte(text), false)
		if got, ok := decodeInteger[int64]([]byte(text)); ok {
			require.NoError(t, err, text)
			require.Equal(t, want, got, text)
		}
	}
	got, ok := decodeInteger[int]([]byte("42"))
	require.True(t, ok)
	require.Equal(t, 42, got)
}

func FuzzPlainNumbers(f *testing.F) {
	f.Add([]byte(`{"a": [1.0, -2e3, 0.5, "1.0"]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		plain := plainNumbers(text)
		var want, got any
		if json.Unmarshal(text, &want) == nil {
			require.NoError(t, json.Unmarshal(plain, &got))
			require.Equal(t, want, got)
		}
	})
}
