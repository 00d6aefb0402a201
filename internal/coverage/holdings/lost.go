package holdings

import (
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"
)

// LostSuffix ends the URL of a lost indexer's placeholder. The top-level domain is reserved for names that do not exist,
// and the final dot keeps resolvers from applying their search lists.
const LostSuffix = ".invalid."

// LostURL returns the URL under which the assigner lists an indexer that has left the pool before others had its content.
// No server responds there, so frontends do not answer "not found" for that content.
func LostURL(id peer.ID) string { return "http://" + strings.ToLower(id.String()) + LostSuffix }
