// Package ipnisync has all names of its subpackages ipnihttp (the publisher protocol, and how it
// goes over HTTP) and streams (how it goes over libp2p). Import package ipnihttp alone if your
// program needs no streams: this package comes with all of libp2p.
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

// See package ipnihttp.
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

// See package ipnihttp.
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

// See package ipnihttp.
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

// See package ipnihttp.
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

// DecodeList is [ipnihttp.DecodeList].
func DecodeList(body []byte) ([]cid.Cid, error) { return ipnihttp.DecodeList(body) }

// FromURL is [ipnihttp.FromURL].
func FromURL(u *url.URL) (multiaddr.Multiaddr, error) { return ipnihttp.FromURL(u) }

// ToURL is [ipnihttp.ToURL].
func ToURL(a multiaddr.Multiaddr) (*url.URL, error) { return ipnihttp.ToURL(a) }

// NewBudget is [ipnihttp.NewBudget].
func NewBudget(bytes int64) *Budget { return ipnihttp.NewBudget(bytes) }

// NewClient is [ipnihttp.NewClient].
func NewClient(cfg ClientConfig) *Client { return ipnihttp.NewClient(cfg) }

// NewHTTPClient is [ipnihttp.NewHTTPClient].
func NewHTTPClient(allowPrivate bool) *http.Client { return ipnihttp.NewHTTPClient(allowPrivate) }

// NewHandler is [ipnihttp.NewHandler].
func NewHandler(src Source) http.Handler { return ipnihttp.NewHandler(src) }

// NewMemory is [ipnihttp.NewMemory].
func NewMemory(key crypto.PrivKey, topic string) *Memory { return ipnihttp.NewMemory(key, topic) }

// OpenStreams is [streams.Open].
func OpenStreams(allowPrivate bool) (*Streams, error) { return streams.Open(allowPrivate) }

// ListenStreams is [streams.Listen].
func ListenStreams(h host.Host) (net.Listener, error) { return streams.Listen(h) }

// ServeStreams is [streams.Serve].
func ServeStreams(ctx context.Context, ln net.Listener, handler http.Handler) error {
	return streams.Serve(ctx, ln, handler)
}
