// Package ipnisync re-exports its subpackages ipnihttp (the publisher protocol over HTTP) and streams (its libp2p
// transport). It depends on all of libp2p, so programs that do not need streams should import package ipnihttp instead.
//
// This is an implementation detail of Signpost. Use [github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp] and
// [github.com/signpost-index/signpost/ingest/ipnisync/streams].
package ipnisync

import (
	"context"
	"net"
	"net/http"
	"net/url"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/ipnisync/streams"
)

// These constants are documented in package [ipnihttp].
const (
	BlocksPath        = ipnihttp.BlocksPath
	DefaultMaxTimeout = ipnihttp.DefaultMaxTimeout
	HintAdvertisement = ipnihttp.HintAdvertisement
	HintEntryChunk    = ipnihttp.HintEntryChunk
	HintHeader        = ipnihttp.HintHeader
	ListPath          = ipnihttp.ListPath
	MaxBlocks         = ipnihttp.MaxBlocks
	MaxListBytes      = ipnihttp.MaxListBytes
	MaxListed         = ipnihttp.MaxListed
	Path              = ipnihttp.Path
)

// These problem codes are documented in package [ipnihttp].
const (
	ProblemAd             = ipnihttp.ProblemAd
	ProblemAdHash         = ipnihttp.ProblemAdHash
	ProblemAdMissing      = ipnihttp.ProblemAdMissing
	ProblemAdSignature    = ipnihttp.ProblemAdSignature
	ProblemAddress        = ipnihttp.ProblemAddress
	ProblemEmpty          = ipnihttp.ProblemEmpty
	ProblemEntries        = ipnihttp.ProblemEntries
	ProblemEntriesMissing = ipnihttp.ProblemEntriesMissing
	ProblemHead           = ipnihttp.ProblemHead
	ProblemHeadSignature  = ipnihttp.ProblemHeadSignature
	ProblemNoStreamHTTP   = ipnihttp.ProblemNoStreamHTTP
	ProblemNotFound       = ipnihttp.ProblemNotFound
	ProblemNotHTTP        = ipnihttp.ProblemNotHTTP
	ProblemNotProvider    = ipnihttp.ProblemNotProvider
	ProblemOther          = ipnihttp.ProblemOther
	ProblemOtherKey       = ipnihttp.ProblemOtherKey
	ProblemPrivate        = ipnihttp.ProblemPrivate
	ProblemRedirects      = ipnihttp.ProblemRedirects
	ProblemRefused        = ipnihttp.ProblemRefused
	ProblemStalled        = ipnihttp.ProblemStalled
	ProblemStatus         = ipnihttp.ProblemStatus
	ProblemTLS            = ipnihttp.ProblemTLS
	ProblemTimeout        = ipnihttp.ProblemTimeout
	ProblemTooLarge       = ipnihttp.ProblemTooLarge
	ProblemUnknownHost    = ipnihttp.ProblemUnknownHost
	ProblemUnreachable    = ipnihttp.ProblemUnreachable
)

// These errors are documented in package [ipnihttp].
var (
	ErrBadHead        = ipnihttp.ErrBadHead
	ErrNoAddress      = ipnihttp.ErrNoAddress
	ErrNoHead         = ipnihttp.ErrNoHead
	ErrNotFound       = ipnihttp.ErrNotFound
	ErrPrivateAddress = ipnihttp.ErrPrivateAddress
	ErrStalled        = ipnihttp.ErrStalled
	ErrTimeout        = ipnihttp.ErrTimeout
	ErrTooLarge       = ipnihttp.ErrTooLarge
)

// These types are documented in package [ipnihttp].
type (
	AddressVerdict = ipnihttp.AddressVerdict
	Block          = ipnihttp.Block
	Budget         = ipnihttp.Budget
	Client         = ipnihttp.Client
	ClientConfig   = ipnihttp.ClientConfig
	Hint           = ipnihttp.Hint
	Memory         = ipnihttp.Memory
	Problem        = ipnihttp.Problem
	Publisher      = ipnihttp.Publisher
	Source         = ipnihttp.Source
	Stats          = ipnihttp.Stats
	StatusError    = ipnihttp.StatusError
	Streams        = ipnihttp.Streams
	Verdict        = ipnihttp.Verdict
)

// DecodeList calls [ipnihttp.DecodeList].
func DecodeList(body []byte) ([]cid.Cid, error) { return ipnihttp.DecodeList(body) }

// FromURL calls [ipnihttp.FromURL].
func FromURL(u *url.URL) (multiaddr.Multiaddr, error) { return ipnihttp.FromURL(u) }

// ToURL calls [ipnihttp.ToURL].
func ToURL(a multiaddr.Multiaddr) (*url.URL, error) { return ipnihttp.ToURL(a) }

// NewBudget calls [ipnihttp.NewBudget].
func NewBudget(bytes int64) *Budget { return ipnihttp.NewBudget(bytes) }

// NewClient calls [ipnihttp.NewClient].
func NewClient(cfg ClientConfig) *Client { return ipnihttp.NewClient(cfg) }

// NewHTTPClient calls [ipnihttp.NewHTTPClient].
func NewHTTPClient(allowPrivate bool) *http.Client { return ipnihttp.NewHTTPClient(allowPrivate) }

// NewHandler calls [ipnihttp.NewHandler].
func NewHandler(src Source) http.Handler { return ipnihttp.NewHandler(src) }

// NewMemory calls [ipnihttp.NewMemory].
func NewMemory(key crypto.PrivKey, topic string) *Memory { return ipnihttp.NewMemory(key, topic) }

// OpenStreams calls [streams.Open].
func OpenStreams(allowPrivate bool) (*Streams, error) { return streams.Open(allowPrivate) }

// ListenStreams calls [streams.Listen].
func ListenStreams(h host.Host) (net.Listener, error) { return streams.Listen(h) }

// ServeStreams calls [streams.Serve].
func ServeStreams(ctx context.Context, ln net.Listener, handler http.Handler) error {
	return streams.Serve(ctx, ln, handler)
}
