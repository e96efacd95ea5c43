package backup

import (
	"fmt"
	"io"
	"strings"

	"filippo.io/age"
)

// ParseRecipients parses public keys. Its errors quote none, in case one is private.
func ParseRecipients(keys []string) (recipients []age.Recipient, _ error) {
	for i, key := range keys {
		//nolint:staticcheck // the age-keygen of Debian 12 makes only keys that are not post-quantum
		parsed, err := age.ParseRecipients(strings.NewReader(strings.TrimSpace(key)))
		if err != nil {
			return nil, fmt.Errorf("key %d is not a public key: want age1…, as age-keygen -y prints it", i+1)
		}
		recipients = append(recipients, parsed...)
	}
	if len(recipients) > 0 {
		if _, err := age.Encrypt(io.Discard, recipients...); err != nil {
			return nil, fmt.Errorf("the keys cannot be used together: %w", err)
		}
	}
	return recipients, nil
}
