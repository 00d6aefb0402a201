// Package protocols summarizes which retrieval protocols a provider's metadata offers, and names them for display.
package protocols

import (
	"fmt"

	"github.com/signpost-index/signpost/ingest/metadata"
)

// known lists the protocols that have a display name. Indexers send Sets to frontends, so new entries must be appended.
var known = []struct {
	code metadata.Code
	name string
}{
	{metadata.Bitswap, "Bitswap"},
	{metadata.IPFSGatewayHTTP, "HTTP"},
	{metadata.GraphsyncFilecoinV1, "Graphsync"},
	{metadata.FilecoinPieceHTTP, "Filecoin pieces"},
}

// Name returns the display name of a protocol.
func Name(code metadata.Code) string {
	for _, p := range known {
		if p.code == code {
			return p.name
		}
	}
	return fmt.Sprintf("protocol %#x", uint64(code))
}

// Set is a bit set of protocols. Bit n+1 stands for known[n], and bit 0 for all other protocols. The size of a Set
// therefore does not depend on what a provider advertises.
type Set uint32

const other Set = 1

// Of returns the protocols in the metadata md.
func Of(md []byte) Set {
	var set Set
	for r := range metadata.Records(md) {
		set |= bitOf(r.Code)
	}
	return set
}

func bitOf(code metadata.Code) Set {
	for n, p := range known {
		if p.code == code {
			return 2 << n
		}
	}
	return other
}

// Names returns the display names of the protocols in s. All protocols without a name appear as a single "other".
func (s Set) Names() []string {
	var names []string
	for _, p := range known {
		if bit := bitOf(p.code); s&bit != 0 {
			names = append(names, p.name)
			s &^= bit
		}
	}
	if s != 0 {
		names = append(names, "other")
	}
	return names
}
