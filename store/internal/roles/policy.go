package roles

import (
	"bytes"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Policy returns the policy that SetPolicy last stored, or nil if there is none.
func (c *Store) Policy() (policy []byte, err error) {
	err = c.s.ReadSnapshot("read policy", nil, func(r engine.Reader) (err error) {
		policy, _, err = engine.GetRow(r, []byte(rows.KeyPolicy),
			func(b []byte) ([]byte, error) { return bytes.Clone(b), rows.CheckPolicy(b) })
		return err
	})
	return policy, err
}

// SetPolicy stores the caller's policy, which specifies the publishers that may publish for each provider. The policy
// must be JSON of at most MaxPolicyBytes. It is durable when SetPolicy returns nil.
func (c *Store) SetPolicy(policy []byte) error { return c.s.SetPolicy(policy) }
