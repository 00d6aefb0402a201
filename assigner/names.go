package assigner

import (
	"context"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/members"
)

// Names resolves the host names in a pool's configuration to members. It is for programs, such as a frontend, that need
// only the member list. It is not safe for concurrent use.
type Names struct{ known members.Names }

// NewNames returns a Names that queries the DNS server at addr (host:port), or the system's resolver if addr is empty.
func NewNames(addr string) (*Names, error) {
	ask, err := members.NewResolver(addr, nil)
	if err != nil {
		return nil, err
	}
	return &Names{members.Names{Ask: ask, Note: func(string, error) {}}}, nil
}

// Members returns the members that the pool lines describe. A line with URLs yields one member, and a line with a host
// name yields one member per address. There are at most 1,000 addresses in total.
//
// DNS lookups take at most five seconds. If a lookup fails, the host name keeps its previous addresses, and errs maps
// that name to the error. An address that disappears from DNS is kept for the retention period.
func (n *Names) Members(
	ctx context.Context, lines []admin.PoolLine, retention time.Duration,
) (found []admin.PoolMember, errs map[string]error) {
	n.known.Keep = func(_ admin.PoolMember, gone time.Duration) bool { return gone < retention }
	errs = n.known.LookUp(ctx, lines)
	return n.known.Members(lines), errs
}
