// Package lost converts between lost indexers and their form on the wire.
//
// A lost indexer has left the pool before other indexers had all of its content. It has no address, but lookups that find
// nothing must fail until that content is back. Pool maps, which are stored, and the assigner's API
// list a lost indexer under a URL at which no server responds. That URL is only for the wire: it is never dialed or displayed.
package lost

import (
	"errors"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"
)

// The top-level domain is reserved for names that do not exist (RFC 6761), and the final dot keeps resolvers from
// applying their search lists.
const (
	urlPrefix = "http://"
	urlSuffix = ".invalid."
)

// ErrNoAddress is the error of a request to a lost indexer.
var ErrNoAddress = errors.New("the indexer is lost, and has no address")

// Indexer is the peer ID of a lost indexer, as text. It is in lower case if it is known only from the URL.
type Indexer string

// Of returns the lost indexer with the given peer ID.
func Of(id peer.ID) Indexer { return Indexer(id.String()) }

// FromURL returns the lost indexer that a member's URL stands for. It returns false if the URL is the address of a server. id is
// the member's peer ID, or empty if the message does not have it.
func FromURL(url string, id peer.ID) (Indexer, bool) {
	host, isLost := strings.CutSuffix(strings.TrimRight(url, "/"), urlSuffix)
	if !isLost {
		return "", false
	}
	if id != "" {
		return Of(id), true
	}
	return Indexer(strings.TrimPrefix(host, urlPrefix)), true
}

// IsURL reports whether a member's URL stands for a lost indexer.
func IsURL(url string) bool {
	_, isLost := FromURL(url, "")
	return isLost
}

// URL returns the form of the indexer on the wire.
func (ix Indexer) URL() string { return urlPrefix + strings.ToLower(string(ix)) + urlSuffix }

// Is reports whether both values identify the same indexer.
func (ix Indexer) Is(other Indexer) bool { return strings.EqualFold(string(ix), string(other)) }

// Name returns the words that identify the indexer in errors, headers and metrics.
func (ix Indexer) Name() string { return "lost indexer " + string(ix) }
