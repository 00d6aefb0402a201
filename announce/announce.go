// Package announce re-exports its subpackages message (announce messages and their HTTP transport) and gossip (their
// libp2p transport). It depends on all of libp2p, so programs that do not need gossip should import package message
// instead.
//
// This is an implementation detail of Signpost. Use [github.com/signpost-index/signpost/announce/message] and
// [github.com/signpost-index/signpost/announce/gossip].
package announce

import (
	"context"
	"net/http"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/announce/message"
)

// These constants are documented in package [message].
const (
	DefaultSeen     = message.DefaultSeen
	MaxMessageBytes = message.MaxMessageBytes
)

// These errors are documented in package [message].
var (
	ErrMalformed   = message.ErrMalformed
	ErrNotAllowed  = message.ErrNotAllowed
	ErrUnavailable = message.ErrUnavailable
)

// These types are documented in package [message].
type (
	Announce         = message.Announce
	Key              = message.Key
	Message          = message.Message
	Seen             = message.Seen
	Sender           = message.Sender
	StatusError      = message.StatusError
	UnavailableError = message.UnavailableError
)

// DecodeCBOR calls [message.DecodeCBOR].
func DecodeCBOR(b []byte) (*Message, error) { return message.DecodeCBOR(b) }

// DecodeJSON calls [message.DecodeJSON].
func DecodeJSON(b []byte) (*Message, error) { return message.DecodeJSON(b) }

// KeyOf calls [message.KeyOf].
func KeyOf(publisher peer.AddrInfo, head cid.Cid) Key { return message.KeyOf(publisher, head) }

// NewSeen calls [message.NewSeen].
func NewSeen(n int) *Seen { return message.NewSeen(n) }

// NewSender calls [message.NewSender].
func NewSender(hc *http.Client) *Sender { return message.NewSender(hc) }

// NewHandler calls [message.NewHandler].
func NewHandler(fn func(ctx context.Context, a Announce) error) http.Handler {
	return message.NewHandler(fn)
}

// NewProbingHandler calls [message.NewProbingHandler].
func NewProbingHandler(
	fn func(ctx context.Context, a Announce) error, probe func(ctx context.Context, a Announce) (any, error),
) http.Handler {
	return message.NewProbingHandler(fn, probe)
}

// DefaultTopic is [gossip.DefaultTopic].
const DefaultTopic = gossip.DefaultTopic

// ErrClosed is [gossip.ErrClosed].
var ErrClosed = gossip.ErrClosed

// These types are documented in package [gossip].
type (
	Gossip       = gossip.Node
	GossipConfig = gossip.Config
)

// OpenGossip calls [gossip.Open].
func OpenGossip(cfg GossipConfig) (*Gossip, error) { return gossip.Open(cfg) }
