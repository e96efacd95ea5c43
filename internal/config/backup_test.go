package config

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestBackupSchedulesOfTypes(t *testing.T) {
	load := func(set ...string) (*Config, error) {
		file := "name = 'a'\n[backup]\nto = 'all'\nkeep = '90d'\n"
		for _, name := range []string{"y", "x", "z"} {
			file += fmt.Sprintf("[[type]]\nname = %q\nentity = 'kv'\npersistence = 'embedded'\n", name)
		}
		return Load(Options{Data: []byte(file), Set: set})
	}
	c, err := load("type.y.backup.to=eu", "type.x.backup.to=eu", "type.z.backup.to=us", "type.z.backup.keep=0s")
	require.NoError(t, err)
	assert.Equal(t, []BackupSchedule{
		{Backup{To: "all", Every: time.Hour, Keep: 90 * day}, nil},
		{Backup{To: "eu", Every: time.Hour, Keep: 90 * day}, []string{"x", "y"}},
		{Backup{To: "us", Every: time.Hour}, []string{"z"}},
	}, BackupSchedules(c))

	for _, set := range [][]string{
		{"type.x.backup.every=1m"},
		{"type.x.backup.to=./all/"},
		{"type.x.backup.to=ftp://host"},
		{"type.x.backup.to=eu", "type.x.persistence=memory"},
		{"type.x.backup.to=eu", "type.y.backup.to=eu", "type.y.backup.keep=1d"},
	} {
		_, err := load(set...)
		assert.ErrorContains(t, err, "x.backup.to", set)
	}
}
