// Package blockcheck checks whether a provider currently has a block, and how fast it responds. The provider's
// addresses come from advertisements and are untrusted, so all connections go through packages ipnihttp and p2pdial,
// which block private addresses. The search page offers these checks to its visitors.
package blockcheck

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
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/network/clienttls"
	"github.com/signpost-index/signpost/internal/network/fair"
	"github.com/signpost-index/signpost/internal/network/httpath"
	"github.com/signpost-index/signpost/internal/network/p2pdial"
)

const (
	// Path is the prefix of the URL to which the search page's Check buttons post: Path + CID + "/" + provider ID.
	Path = "/check/"
	// Rate is the number of checks per second allowed for each client. The burst size is ten.
	Rate                = 2
	maxConcurrentChecks = 32 // maximum number of concurrent checks across all clients

	// checkTimeout is the timeout for querying a provider, including name resolution and connection setup. The
	// preceding index lookup has a separate timeout of the same length.
	checkTimeout = 8 * time.Second
	maxBlock     = 2 << 20 // in bytes; IPFS nodes do not transfer larger blocks
	maxAddrs     = 16      // maximum number of a provider's addresses to try per protocol
	bitswap      = "/ipfs/bitswap/1.2.0"
)

// NewHandler returns a handler that serves checks at Path. It contacts only addresses that the given Finder returns for
// the content. Unless allowPrivate is set, the addresses must also be public.
func NewHandler(finder find.Finder, allowPrivate bool) http.Handler {
	slots := fair.NewQueue(maxConcurrentChecks, fair.Unbounded)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { serve(w, r, finder, allowPrivate, slots) })
}

func serve(w http.ResponseWriter, r *http.Request, finder find.Finder, allowPrivate bool, slots *fair.Queue) {
	if !api.Method(w, r, http.MethodPost) {
		return
	}
	content, provider, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, Path), "/")
	c, err := userinput.CID(content)
	id, noPeer := userinput.PeerID(provider)
	if err := errors.Join(err, noPeer); err != nil {
		api.Error(w, http.StatusBadRequest, err.Error())
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), checkTimeout)
	defer cancel()
	if slots.Enter(ctx) != nil {
		api.Error(w, http.StatusServiceUnavailable, "too many checks are in progress; try again in a few seconds")
		return
	}
	defer slots.Leave()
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
		api.JSON(w, http.StatusOK, checkProvider(r.Context(), allowPrivate, c, at, offers))
	case errors.Is(err, find.ErrUnavailable):
		api.Error(w, http.StatusServiceUnavailable, "an indexer that may know this provider did not answer; try again in a few seconds")
	default:
		api.Error(w, http.StatusNotFound, "this provider is not known to have the content")
	}
}

// Finding is the result of checking a provider over one protocol.
type Finding struct {
	Status string // status style from package webui; "ok" only if the provider has the block
	Text   string // never contains data sent by the provider
}

func (f Finding) Error() string { return f.Text }

var (
	errLacks     = Finding{"warn", "does not have it now"}
	errOther     = Finding{"warn", "sends the wrong data"}
	errNoBitswap = Finding{"warn", "responds, but does not support Bitswap"}
	errNoAddress = Finding{"idle", "no address"}
)

// checkProvider checks whether the provider has the block c. It tries HTTP and Bitswap concurrently, and skips a
// protocol that the provider does not offer.
func checkProvider(ctx context.Context, allowPrivate bool, c cid.Cid, provider peer.AddrInfo, offers map[metadata.Code]bool) []Finding {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	type way struct {
		code metadata.Code
		name string
		ask  func(context.Context, bool, cid.Cid, peer.AddrInfo) error
	}
	ways := slices.DeleteFunc([]way{{metadata.IPFSGatewayHTTP, "HTTP", checkHTTP}, {metadata.Bitswap, "Bitswap", checkBitswap}},
		func(w way) bool { return !offers[w.code] })
	findings, _ := fetch.All(ways, len(ways), func(w way) (Finding, error) {
		start := time.Now()
		err := w.ask(ctx, allowPrivate, c, provider)
		f := toFinding(err, time.Since(start))
		return Finding{f.Status, w.name + ": " + f.Text}, nil
	})
	return findings
}

// toFinding converts the outcome of a check to a Finding.
func toFinding(err error, took time.Duration) Finding {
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
		return Finding{"bad", fmt.Sprintf("no answer in %.0f s", checkTimeout.Seconds())}
	}
	return Finding{"bad", "the connection fails"}
}

// checkHTTP fetches the block from the provider's gateway and verifies it against the CID c.
func checkHTTP(ctx context.Context, allowPrivate bool, c cid.Cid, provider peer.AddrInfo) error {
	client := ipnihttp.NewClient(ipnihttp.ClientConfig{AllowPrivate: allowPrivate, Roots: clienttls.Roots})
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
		Path: "ipfs/" + c.String(), Query: url.Values{"format": {"raw"}}, Header: http.Header{"Accept": {"application/vnd.ipld.raw"}},
		Limit: maxBlock,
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

// checkBitswap asks the provider whether it has the block, without fetching it.
func checkBitswap(ctx context.Context, allowPrivate bool, c cid.Cid, provider peer.AddrInfo) error {
	h, err := p2pdial.Host(allowPrivate)
	if err != nil {
		return err
	}
	defer h.Close()
	answers := make(chan error, 1)
	var reading sync.Mutex                               // read one stream at a time, because a message can be 4 MiB
	h.SetStreamHandler(bitswap, func(s network.Stream) { // the provider responds on a new stream
		defer s.Reset()
		reading.Lock()
		defer reading.Unlock()
		for {
			said, _, err := message.FromNet(s)
			if err != nil {
				return
			}
			if len(said.Haves())+len(said.Blocks()) == 0 {
				if len(said.DontHaves()) == 0 {
					continue
				}
				err = errLacks
			}
			select {
			case answers <- err:
			default:
			}
			return
		}
	})
	provider.Addrs = provider.Addrs[:min(len(provider.Addrs), maxAddrs)]
	if err := p2pdial.Connect(ctx, h, provider); err != nil {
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
