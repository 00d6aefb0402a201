// Package reach asks a provider whether it has a block now, and how fast it answers. The addresses are those
// of advertisements, which strangers wrote: package ipnihttp and package outward guard them.
package reach

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/ipfs/boxo/bitswap/message"
	"github.com/ipfs/boxo/bitswap/message/pb"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/multiformats/go-multistream"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/metadata"
	"github.com/signpost-index/signpost/internal/clients"
	"github.com/signpost-index/signpost/internal/fetch"
	"github.com/signpost-index/signpost/internal/httpath"
	"github.com/signpost-index/signpost/internal/outward"
	"github.com/signpost-index/signpost/internal/text"
)

const (
	// Path, a CID, a slash and the peer ID of one of its providers are what the search page's Check
	// buttons post to.
	Path = "/check/"
	// Rate is how many checks a second one visitor may ask for; ten may come at once.
	Rate   = 2
	atOnce = 32 // checks, of all visitors

	// answerWithin is how long a provider may take, its name and the connection included. The
	// indexers, which are asked before, have as long.
	answerWithin = 8 * time.Second
	maxBlock     = 2 << 20 // bytes; IPFS nodes pass on none that are larger
	maxAddrs     = 16      // of a provider are tried by each protocol
	bitswap      = "/ipfs/bitswap/1.2.0"
)

// NewHandler serves checks at Path. It asks only addresses that finder names for the content, and
// without allowPrivate only those on the public Internet.
func NewHandler(finder find.Finder, allowPrivate bool) http.Handler {
	slots := make(chan struct{}, atOnce)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { serve(w, r, finder, allowPrivate, slots) })
}

func serve(w http.ResponseWriter, r *http.Request, finder find.Finder, allowPrivate bool, slots chan struct{}) {
	if !api.Method(w, r, http.MethodPost) {
		return
	}
	content, provider, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, Path), "/")
	c, err := cid.Decode(content)
	id, noPeer := peer.Decode(provider)
	if err := errors.Join(err, noPeer); err != nil {
		api.Error(w, http.StatusBadRequest, err.Error())
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), answerWithin)
	defer cancel()
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-ctx.Done():
		api.Error(w, http.StatusServiceUnavailable, "too many checks are under way; try again in a few seconds")
		return
	}
	at, offers := peer.AddrInfo{ID: id}, make(map[metadata.Code]bool)
	var result find.ProviderResult
	for result, err = range finder.Find(ctx, c.Hash()) {
		if err != nil || result.Provider.ID != id {
			continue
		}
		at.Addrs = result.Provider.Addrs
		records, _ := metadata.Parse(result.Metadata)
		for _, record := range records {
			offers[record.Code] = true
		}
	}
	switch {
	case len(offers) > 0:
		api.JSON(w, http.StatusOK, ask(r.Context(), allowPrivate, c, at, offers))
	case errors.Is(err, find.ErrUnavailable):
		api.Error(w, http.StatusServiceUnavailable, "an indexer that may know this provider did not answer; try again in a few seconds")
	default:
		api.Error(w, http.StatusNotFound, "this provider is not known to have the content")
	}
}

// Finding is what came of asking a provider by one protocol.
type Finding struct {
	Status string // as package look shows it: ok only if the provider has the block
	Text   string // holds nothing that the provider's server sent
}

func (f Finding) Error() string { return f.Text }

var (
	errLacks     = Finding{"warn", "does not have it now"}
	errOther     = Finding{"warn", "sends something else"}
	errNoBitswap = Finding{"warn", "answers, but not by Bitswap"}
	errNoAddress = Finding{"idle", "no address"}
)

// ask asks a provider for the block of c by HTTP and by Bitswap, if it offers them, at the same time.
func ask(ctx context.Context, allowPrivate bool, c cid.Cid, provider peer.AddrInfo, offers map[metadata.Code]bool) []Finding {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	type way struct {
		code metadata.Code
		name string
		ask  func(context.Context, bool, cid.Cid, peer.AddrInfo) error
	}
	ways := slices.DeleteFunc([]way{{metadata.IPFSGatewayHTTP, "HTTP", byHTTP}, {metadata.Bitswap, "Bitswap", byBitswap}}, func(w way) bool { return !offers[w.code] })
	findings, _ := fetch.All(ways, len(ways), func(w way) (Finding, error) {
		start := time.Now()
		err := w.ask(ctx, allowPrivate, c, provider)
		f := judge(err, time.Since(start))
		return Finding{f.Status, w.name + ": " + f.Text}, nil
	})
	return findings
}

// judge says what an error means.
func judge(err error, took time.Duration) Finding {
	var known Finding
	var name *net.DNSError
	var dial *ipnihttp.DialError
	var certificate *tls.CertificateVerificationError
	switch {
	case err == nil:
		return Finding{"ok", text.Took(took)}
	case errors.As(err, &known):
		return known
	case errors.Is(err, ipnihttp.ErrPrivateAddress):
		return Finding{"idle", "not checked, the address is private"}
	case errors.As(err, &dial) && dial.Problem == ipnihttp.ProblemOtherKey:
		return Finding{"bad", "another peer answers there"}
	case errors.As(err, &dial):
		return errNoAddress
	case errors.As(err, &name) && name.IsNotFound:
		return Finding{"bad", "its name is not in DNS"}
	case errors.As(err, &certificate):
		return Finding{"bad", "its TLS certificate is not valid"}
	case errors.Is(err, syscall.ECONNREFUSED):
		return Finding{"bad", "refuses connections"}
	case errors.Is(err, context.DeadlineExceeded):
		return Finding{"bad", fmt.Sprintf("no answer in %.0f s", answerWithin.Seconds())}
	}
	return Finding{"bad", "the connection fails"}
}

// byHTTP fetches the block from the provider's gateway, and compares it with c.
func byHTTP(ctx context.Context, allowPrivate bool, c cid.Cid, provider peer.AddrInfo) error {
	client := ipnihttp.NewClient(ipnihttp.ClientConfig{AllowPrivate: allowPrivate, Roots: clients.Roots})
	defer client.Close()
	var err error = errNoAddress
	servers := httpath.Servers(provider.Addrs)
	for _, u := range servers[:min(len(servers), maxAddrs)] {
		if err = fetchBlock(ctx, client.HTTP(), u, c); err == nil {
			return nil
		}
	}
	return err
}

func fetchBlock(ctx context.Context, hc *http.Client, at *url.URL, c cid.Cid) error {
	var block []byte
	gateway := fetch.Server{Base: at, HTTP: hc}
	_, err := gateway.Do(ctx, fetch.Ask{
		Path: "ipfs/" + c.String(), Query: url.Values{"format": {"raw"}}, Header: http.Header{"Accept": {"application/vnd.ipld.raw"}}, Limit: maxBlock,
	}, &block)
	switch {
	case fetch.StatusOf(err) != 0:
		return errLacks
	case errors.Is(err, api.ErrTooLarge):
		return errOther
	case err != nil:
		return err
	}
	if sum, err := c.Prefix().Sum(block); err != nil || !sum.Equals(c) {
		return errOther
	}
	return nil
}

// byBitswap asks the provider whether it has the block, and does not fetch it.
func byBitswap(ctx context.Context, allowPrivate bool, c cid.Cid, provider peer.AddrInfo) error {
	h, err := outward.Host(allowPrivate)
	if err != nil {
		return err
	}
	defer h.Close()
	answers := make(chan error, 1)
	var reading sync.Mutex                               // a message may have 4 MiB
	h.SetStreamHandler(bitswap, func(s network.Stream) { // the provider answers in a stream of its own
		defer s.Reset()
		reading.Lock()
		defer reading.Unlock()
		for {
			said, _, err := message.FromNet(s)
			if err != nil {
				return
			}
			if len(said.Haves())+len(said.Blocks()) > 0 {
				err = nil
			} else if err = errLacks; len(said.DontHaves()) == 0 {
				continue
			}
			select {
			case answers <- err:
			default:
			}
			return
		}
	})
	provider.Addrs = provider.Addrs[:min(len(provider.Addrs), maxAddrs)]
	if err := outward.Connect(ctx, h, provider); err != nil {
		return err
	}
	s, err := h.NewStream(ctx, provider.ID, bitswap)
	if errors.Is(err, multistream.ErrNotSupported[protocol.ID]{}) {
		return errNoBitswap
	}
	if err != nil {
		return err
	}
	question := message.New(false)
	question.AddEntry(c, 1, pb.Message_Wantlist_Have, true)
	if err := errors.Join(question.ToNetV1(s), s.CloseWrite()); err != nil {
		return err
	}
	select {
	case err := <-answers:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
