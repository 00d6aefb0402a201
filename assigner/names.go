package assigner

import (
	"context"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/members"
)

// Names resolves the host names in pool lines for programs that only need the members,
// such as a frontend. It is not safe for concurrent use.
type Names struct{ known members.Names }

// NewNames returns a Names that queries the DNS server at addr (host:port), or the system's resolver if addr is empty.
func NewNames(addr string) (*Names, error) {
	ask, err := members.NewResolver(addr)
	if err != nil {
		return nil, err
	}
	return &Names{members.Names{Ask: ask, Note: func(string, error) {}}}, nil
}

// Members returns the members that the lines describe: one for each line with URLs, and one for each address of a host
// name. DNS lookups take at most five seconds. If one fails, errs has its error under the host name, and that name
// keeps its previous addresses. An address that disappears from DNS is dropped after the duration keep. There are at
// most 1,000 addresses in total.
func (n *Names) Members(ctx context.Context, lines []admin.PoolLine, keep time.Duration) (found []admin.PoolMember, errs map[string]error) {
	n.known.Keep = func(_ admin.PoolMember, gone time.Duration) bool { return gone < keep }
	errs = n.known.LookUp(ctx, lines)
	return n.known.Members(lines), errs
}
