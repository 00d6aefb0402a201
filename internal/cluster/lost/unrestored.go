package lost

import (
	"net"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"
)

// While a whole pool is being restored, each machine that has not returned yet is a member with a placeholder address. Nothing is known
// about its content, so lookups that find nothing fail. Its real address must not be dialed, because the restore may be a practice run
// while the original pool is still running.
const unrestoredDomain = ".not-restored.invalid"

// UnrestoredAddress returns the placeholder for the machine that had the given host:port before a restore.
func UnrestoredAddress(previous string) string {
	host, port, _ := net.SplitHostPort(previous) // callers have validated the address
	host = strings.NewReplacer(":", "-", "%", "-").Replace(strings.TrimSuffix(host, "."))
	return net.JoinHostPort(strings.TrimLeft(host, "-")+unrestoredDomain, port)
}

// IsUnrestored reports whether an address, or a URL that contains it, is a result of UnrestoredAddress.
func IsUnrestored(address string) bool { return strings.Contains(address, unrestoredDomain+":") }

// Successors maps the IDs of indexers that are gone to those of the indexers that were restored from their snapshots.
type Successors map[peer.ID]peer.ID
