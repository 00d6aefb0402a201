package roster

import (
	"errors"
	"fmt"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
)

// Validate checks that there is at least one member, that each has three valid URLs, and that admin URLs are unique.
func Validate(members []admin.PoolMember) error {
	if len(members) == 0 {
		return errors.New("pool has no indexers: name at least one")
	}
	seen := make(map[string]bool, len(members))
	for _, m := range members {
		for _, u := range []string{m.Find, m.Ingest, m.Admin} {
			base, err := api.ParseBaseURL(u)
			if err != nil {
				return fmt.Errorf("pool member %s: %w", m.Find, err)
			}
			if base.User != nil { // credentials would appear in logs and on the pool page
				return fmt.Errorf("pool member %s: URLs must not contain a user or password; use a token file", base.Host)
			}
		}
		if seen[m.Admin] {
			return fmt.Errorf("pool member %s: admin URL listed twice", m.Admin)
		}
		seen[m.Admin] = true
	}
	return nil
}
