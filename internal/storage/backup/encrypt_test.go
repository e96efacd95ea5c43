package backup

import (
	"bytes"
	"io"
	"testing"

	"filippo.io/age"
	"filippo.io/age/armor"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func TestEncryption(t *testing.T) {
	classic, err := age.GenerateX25519Identity() //nolint:staticcheck // see ParseRecipients
	require.NoError(t, err)
	hybrid, err := age.GenerateHybridIdentity()
	require.NoError(t, err)
	public := Head{Types: []Type{{Name: "cart", Shards: 1}}, Lineage: new(protocol.BackupLineage{}.Next(7))}
	head := public
	head.ID = sharding.NewIncarnation()
	plain := encode(t, head, Page{Type: "cart", Last: true})
	read := func(file []byte, keys ...age.Identity) ([]byte, error) {
		return io.ReadAll(Decrypt(bytes.NewReader(file), keys...))
	}
	for key, to := range map[age.Identity]age.Recipient{classic: classic.Recipient(), hybrid: hybrid.Recipient()} {
		encrypted, fileKey, err := Encrypt(bytes.NewReader(plain), []age.Recipient{to, to})
		require.NoError(t, err)
		file, err := io.ReadAll(encrypted)
		require.NoError(t, err)
		for _, key := range []age.Identity{key, fileKey} {
			got, err := read(file, key)
			require.NoError(t, err)
			assert.Equal(t, plain, got)
		}
		got, err := ReadHead(bytes.NewReader(file))
		require.NoError(t, err)
		assert.Equal(t, public, got, "retention needs no key")
		_, _, err = decode(file)
		require.ErrorIs(t, err, ErrEncrypted)

		var text bytes.Buffer
		armored := armor.NewWriter(&text)
		armored.Write(file)
		require.NoError(t, armored.Close())
		for _, file := range [][]byte{text.Bytes(), bytes.ReplaceAll(text.Bytes(), []byte("\n"), []byte("\r\n"))} {
			got, err := read(file, key)
			require.NoError(t, err)
			assert.Equal(t, plain, got)
			_, _, err = decode(file)
			require.ErrorIs(t, err, ErrEncrypted)
		}
		for n := len(ageMagic); n < len(file); n++ {
			_, err := read(file[:n], fileKey)
			require.Error(t, err, "cut off after %d bytes", n)
			require.NotErrorIs(t, err, io.EOF, "a reader would take it for the regular end")
			require.ErrorContains(t, err, "cut off")
		}
	}
}
