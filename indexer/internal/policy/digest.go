package policy

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
)

// Digest identifies the policy in effect. It does not depend on the order of the policy's lists.
func (k *Keeper) Digest() string { return k.current.Load().digest() }

func (p *policy) computeDigest() string {
	facts := []string{fmt.Sprint("defaults ", p.rules.Allow, p.rules.Publish)}
	for id := range p.allowExcept {
		facts = append(facts, fmt.Sprintf("allow %x", string(id)))
	}
	for id := range p.publishExcept {
		facts = append(facts, fmt.Sprintf("publish %x", string(id)))
	}
	for provider, set := range p.publishers {
		facts = append(facts, fmt.Sprintf("provider %x %t", string(provider), set.allowByDefault))
		for id := range set.listed {
			facts = append(facts, fmt.Sprintf("provider %x publisher %x", string(provider), string(id)))
		}
	}
	slices.Sort(facts)
	sum := sha256.Sum256([]byte(strings.Join(facts, "\n")))
	return hex.EncodeToString(sum[:])
}
