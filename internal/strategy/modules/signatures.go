package modules

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/trust"
)

// Builtin says whether a module is part of this build.
func (s *Store) Builtin(d digest.Digest) bool {
	_, ok := s.builtin[d]
	return ok
}

// maxSignatures bounds how many signatures of one module are kept, the newest
// ones: by the keys of a few people, old and new.
const maxSignatures = 16

func (s *Store) signaturePath(d digest.Digest) string {
	return filepath.Join(s.dir, d.Hex()+SignatureSuffix)
}

// PutSignatures keeps signatures beside those that a module has; the module need not be here.
func (s *Store) PutSignatures(d digest.Digest, more []trust.Signature) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.Signatures(d)
	before := len(all)
	for _, one := range more {
		if !slices.Contains(all, one) {
			all = append(all, one)
		}
	}
	if len(all) == before {
		return nil
	}
	var b []byte
	for _, one := range all[max(0, len(all)-maxSignatures):] {
		b = append(b, one[:]...)
	}
	if err := datadir.WriteFile(s.signaturePath(d), b); err != nil {
		return fmt.Errorf("signatures of module %s cannot be stored: %w", d, err)
	}
	return nil
}

// Signatures gives the signatures that are known of a module, oldest first.
// Whether they are any good is not known here.
func (s *Store) Signatures(d digest.Digest) (out []trust.Signature) {
	b, err := os.ReadFile(s.signaturePath(d))
	if err != nil { // there are none, or none that can be read: a module without any is refused where they count
		return nil
	}
	for one := range slices.Chunk(b, len(trust.Signature{})) {
		if len(one) == len(trust.Signature{}) && len(out) < maxSignatures {
			out = append(out, trust.Signature(one))
		}
	}
	return out
}

// SignatureSuffix makes the name of the file that has a module's signature of that of the module.
const SignatureSuffix = ".sig"

// ReadSignature reads the signature beside a module's file; there is none where there is no such file.
func ReadSignature(module string) ([]trust.Signature, error) {
	f, err := OpenFile(module + SignatureSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // nothing was written
	b, err := io.ReadAll(io.LimitReader(f, 4<<10))
	if err != nil {
		return nil, err
	}
	one, err := trust.ParseSignature(b)
	if err != nil {
		return nil, fmt.Errorf("%s%s: %w", module, SignatureSuffix, err)
	}
	return []trust.Signature{one}, nil
}
