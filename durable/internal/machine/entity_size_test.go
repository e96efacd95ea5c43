package machine

import (
	"fmt"
	"os"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestMain fails if any test has changed what all idle entities share.
func TestMain(m *testing.M) {
	code := m.Run()
	if !reflect.ValueOf(emptyExtras).IsZero() || !reflect.ValueOf(noRecent).IsZero() {
		fmt.Fprintf(os.Stderr, "an entity has changed shared fields: %+v, %+v\n", emptyExtras, noRecent)
		code = 1
	}
	os.Exit(code)
}

func TestIdleEntityIsSmall(t *testing.T) {
	require.LessOrEqual(t, reflect.TypeFor[entity]().Size(), uintptr(256), "put a rare field into extras")
}
