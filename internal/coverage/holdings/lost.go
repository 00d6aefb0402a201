package holdings

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/cluster/lost"
)

// LostURL returns the URL under which the assigner's API lists a lost indexer. See package lost.
func LostURL(id peer.ID) string { return lost.Of(id).URL() }
