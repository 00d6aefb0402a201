package holdings

import (
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"
)

// LostSuffix is the suffix of the placeholder URLs that LostURL returns. The top-level domain is reserved for names
// that do not exist, and the final dot keeps resolvers from applying their search lists.
const LostSuffix = ".invalid."

// LostURL returns a placeholder URL for an indexer that left the pool before other indexers had its content. The
// assigner keeps listing the indexer under this URL. No server responds there, so frontends do not answer "not found"
// for the missing content.
func LostURL(id peer.ID) string { return "http://" + strings.ToLower(id.String()) + LostSuffix }
