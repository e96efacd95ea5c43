package gossip

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"
)

// SetKeys replaces the keys: the first encrypts, and all decrypt. It cannot turn encryption on or off. After an error
// the keys are unchanged. Calls must not overlap.
func (c *Cluster) SetKeys(keys [][]byte) error {
	ring := c.keyring
	switch {
	case ring == nil && len(keys) == 0:
		return nil
	case ring == nil || len(keys) == 0:
		return errors.New("gossip encryption cannot be turned on or off while a node runs")
	}
	if err := replaceKeys(ring, keys); err != nil {
		return fmt.Errorf("gossip keys: %w", err)
	}
	return nil
}

// hideKeyring takes the keyring away from a running Serf, and returns it. Memberlist keeps its own reference.
//
// Serf has no option to turn off its key queries. They let any holder of one key list the others and install more, so
// a leaked key would outlast its rotation.
func hideKeyring(sc *serf.Config) *memberlist.Keyring {
	ring, without := sc.MemberlistConfig.Keyring, *sc.MemberlistConfig
	without.Keyring = nil
	sc.MemberlistConfig = &without
	return ring
}

// replaceKeys changes a keyring that is in use. The ring is never empty, which would turn encryption off.
func replaceKeys(ring *memberlist.Keyring, keys [][]byte) error {
	for _, key := range keys {
		if err := memberlist.ValidateKey(key); err != nil {
			return err
		}
	}
	errs := []error{ring.AddKey(keys[0]), ring.UseKey(keys[0]), removeOthers(ring, keys)}
	for _, key := range keys[1:] {
		errs = append(errs, ring.AddKey(key))
	}
	return errors.Join(errs...)
}

// removeOthers removes the first key that is not wanted, and all behind it. RemoveKey shifts the later keys within a
// slice that receivers read without the lock, so only the last key can be removed safely. Gossip tolerates the loss of
// a packet until the caller has added the wanted keys again.
func removeOthers(ring *memberlist.Keyring, wanted [][]byte) error {
	installed := ring.GetKeys()
	first := slices.IndexFunc(installed, func(key []byte) bool {
		return !slices.ContainsFunc(wanted, func(w []byte) bool { return bytes.Equal(key, w) })
	})
	for i := len(installed) - 1; first >= 0 && i >= first; i-- {
		if err := ring.RemoveKey(installed[i]); err != nil {
			return err
		}
	}
	return nil
}
