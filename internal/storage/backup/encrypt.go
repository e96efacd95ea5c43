package backup

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"filippo.io/age"
	"filippo.io/age/armor"
	"github.com/fxamacker/cbor/v2"
)

// An encrypted backup is an ordinary age file, whose plaintext is an ordinary backup.
//
// Nodes have no private key, but retention needs the lineage and the types of old backups. So the age header has one
// more stanza with those, in the clear. Other programs ignore a stanza that they do not know.
const (
	ageMagic   = "age-encryption.org/"
	headStanza = "drover-head"
)

// The errors of an encrypted backup that is read without its key.
var (
	ErrEncrypted = errors.New("the backup is encrypted, and no private key was given")
	ErrWrongKey  = errors.New("the backup is encrypted to another key")
)

// Encrypt returns a reader of the encrypted backup, and a key that decrypts only this file. Without recipients it
// returns the backup as it is.
func Encrypt(plain io.Reader, recipients []age.Recipient) (io.Reader, age.Identity, error) {
	if len(recipients) == 0 {
		return plain, nil, nil
	}
	var read bytes.Buffer
	r, err := NewReader(io.TeeReader(plain, &read))
	if err != nil {
		return nil, nil, err
	}
	first := &headRecipient{Recipient: recipients[0], head: Head{Types: r.Types, Lineage: r.Lineage}}
	encrypted, err := age.EncryptReader(io.MultiReader(&read, plain),
		slices.Concat([]age.Recipient{first}, recipients[1:])...)
	return encrypted, age.NewInjectedFileKeyIdentity(first.fileKey), err
}

// headRecipient adds the stanza of the head to those of a recipient, and notes the file's key.
type headRecipient struct {
	age.Recipient
	head    Head
	fileKey []byte
}

// WrapWithLabels implements age.RecipientWithLabels.
func (r *headRecipient) WrapWithLabels(fileKey []byte) (stanzas []*age.Stanza, labels []string, err error) {
	if labeled, ok := r.Recipient.(age.RecipientWithLabels); ok {
		stanzas, labels, err = labeled.WrapWithLabels(fileKey)
	} else {
		stanzas, err = r.Wrap(fileKey)
	}
	if err != nil {
		return nil, nil, err
	}
	r.fileKey = bytes.Clone(fileKey)
	body, err := cbor.Marshal(r.head)
	return append(stanzas, &age.Stanza{Type: headStanza, Body: body}), labels, err
}

// Decrypt returns a reader of a backup's plaintext, whether or not it is encrypted. Its reads report all errors.
func Decrypt(from io.Reader, keys ...age.Identity) io.Reader {
	return &decrypter{from: bufio.NewReader(from), keys: keys}
}

type decrypter struct {
	from  *bufio.Reader
	keys  []age.Identity
	plain io.Reader // nil before the first read
	err   error
}

func (d *decrypter) Read(p []byte) (n int, err error) {
	if d.plain == nil && d.err == nil {
		d.plain, d.err = d.open()
	}
	if d.err != nil {
		return 0, d.err
	}
	n, err = d.plain.Read(p)
	if err != nil && !errors.Is(err, io.EOF) && d.plain != d.from {
		err = decryptionError(err)
	}
	return n, err
}

func (d *decrypter) open() (io.Reader, error) {
	begin, err := d.from.Peek(len(ageMagic))
	armored := isArmored(begin)
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return nil, err
	case string(begin) != ageMagic && !armored:
		return d.from, nil
	case len(d.keys) == 0:
		return nil, ErrEncrypted
	}
	var encrypted io.Reader = d.from
	if armored {
		encrypted = armor.NewReader(d.from)
	}
	plain, err := age.Decrypt(encrypted, d.keys...)
	if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
		return nil, ErrWrongKey
	}
	if err != nil {
		return nil, decryptionError(err)
	}
	return plain, nil
}

// isArmored reports whether a file begins as one from age --armor, perhaps after a few blank lines.
func isArmored(begin []byte) bool {
	return bytes.HasPrefix(bytes.TrimSpace(begin), []byte("-----BEGIN AGE"))
}

// decryptionError explains an error of age. It hides io.EOF in a truncated header, which could pass for the end.
func decryptionError(err error) error {
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("the encrypted backup is cut off or unreadable: %w", err)
}

// ReadHead returns the head of a backup. Of an encrypted one it has only the types and the lineage, unauthenticated.
func ReadHead(from io.Reader) (head Head, err error) {
	var finder headFinder
	r, err := NewReader(Decrypt(from, &finder))
	switch {
	case err == nil:
		return r.Head, nil
	case finder.body != nil:
		err = cbor.Unmarshal(finder.body, &head)
	case errors.Is(err, ErrWrongKey):
		err = errors.New("another program has encrypted the backup, so its place among the others is unknown")
	}
	return head, err
}

// headFinder is an identity that matches nothing, and keeps the stanza of the head.
type headFinder struct{ body []byte }

// Unwrap implements age.Identity.
func (f *headFinder) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	for _, s := range stanzas {
		if s.Type == headStanza {
			f.body = s.Body
		}
	}
	return nil, age.ErrIncorrectIdentity
}

// WriteEncrypted encrypts the backup that take writes. It writes nothing if take fails before the backup's head.
func WriteEncrypted(to io.Writer, recipients []age.Recipient, take func(io.Writer) error) error {
	plain, pipe := io.Pipe()
	var taker sync.WaitGroup
	taker.Go(func() { pipe.CloseWithError(take(pipe)) })
	defer taker.Wait()
	defer plain.Close()
	var head bytes.Buffer
	r, err := NewReader(io.TeeReader(plain, &head))
	if err != nil {
		return err
	}
	if o, ok := to.(Observer); ok {
		o.ObserveBackup(r.ID)
	}
	encrypted, _, err := Encrypt(io.MultiReader(&head, plain), recipients)
	if err == nil {
		_, err = io.Copy(to, encrypted)
	}
	return err
}
