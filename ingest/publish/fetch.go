package publish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/ingest/metadata"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/network/httpath"
)

const (
	// maxFetchBytes is the maximum size of a fetched block. It equals the limit for published blocks.
	maxFetchBytes = maxSection
	// fetchTimeout limits one attempt, so that an unresponsive provider cannot use up the caller's entire deadline.
	fetchTimeout = 30 * time.Second
	// maxAttempts is the maximum number of addresses that Fetch tries. A find result may contain very many.
	maxAttempts = 64
)

// FetchProvider identifies a provider that may have a block. Its fields typically come from a find result.
type FetchProvider struct {
	ID       peer.ID // used only in error messages; may be empty
	Addrs    []multiaddr.Multiaddr
	Metadata []byte
}

// An Attempt is a failed attempt to fetch a block from one provider or address.
type Attempt struct {
	From string // URL, address or peer ID
	Err  error
}

// FetchError reports that no provider served a block. It wraps the errors of all attempts.
type FetchError struct {
	Cid      cid.Cid
	Attempts []Attempt
}

func (e *FetchError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "fetch %s: no provider served it", e.Cid)
	for _, a := range e.Attempts {
		fmt.Fprintf(&b, "; %s: %v", a.From, a.Err)
	}
	if len(e.Attempts) == 0 {
		b.WriteString("; none is known")
	}
	return b.String()
}

// Unwrap returns the errors of the attempts.
func (e *FetchError) Unwrap() []error {
	errs := make([]error, len(e.Attempts))
	for i, a := range e.Attempts {
		errs[i] = a.Err
	}
	return errs
}

// Fetch retrieves block c from the first provider that has it. It tries the providers in order, and the HTTP addresses
// of each in order. It skips providers whose metadata does not include transport-ipfs-gateway-http. A response is
// accepted only if it matches c, which must use a secure hash function. If hc is nil, Fetch uses [http.DefaultClient].
//
// Fetch returns the block and the URL that served it. For an identity CID it makes no request, and returns the string
// "the CID" in place of a URL. The error is a [*FetchError] or the error of ctx.
func Fetch(ctx context.Context, hc *http.Client, c cid.Cid, providers []FetchProvider) (block []byte, from string, err error) {
	if isIdentity(c) {
		dec, err := multihash.Decode(c.Hash())
		if err != nil {
			return nil, "", fmt.Errorf("fetch %s: %w", c, err)
		}
		return dec.Digest, "the CID", nil
	}
	hc = cmp.Or(hc, http.DefaultClient)
	failed := &FetchError{Cid: c}
	for _, p := range providers {
		for _, a := range p.candidates(c) {
			if len(failed.Attempts) == maxAttempts {
				return nil, "", failed
			}
			if a.Err == nil {
				if block, a.Err = fetchBlock(ctx, hc, c, a.From); a.Err == nil {
					return block, a.From, nil
				}
			}
			if ctx.Err() != nil {
				return nil, "", fmt.Errorf("fetch %s: %w", c, ctx.Err())
			}
			failed.Attempts = append(failed.Attempts, a)
		}
	}
	return nil, "", failed
}

// candidates returns one Attempt for each URL at which the provider may serve the block. If the provider is unusable,
// it returns a single Attempt whose Err gives the reason.
func (p FetchProvider) candidates(c cid.Cid) (all []Attempt) {
	name := cmp.Or(p.ID.String(), "provider")
	records, _ := metadata.Parse(p.Metadata)
	if !slices.ContainsFunc(records, func(r metadata.Record) bool { return r.Code == metadata.IPFSGatewayHTTP }) {
		return []Attempt{{name, fmt.Errorf("does not support %s", metadata.IPFSGatewayHTTP)}}
	}
	for _, u := range httpath.Servers(p.Addrs) {
		u = u.JoinPath("ipfs", c.String())
		u.RawQuery = "format=raw"
		all = append(all, Attempt{From: u.String()})
	}
	if len(all) == 0 {
		return []Attempt{{name, errors.New("has no HTTP address")}}
	}
	return all
}

// fetchBlock fetches a block from one gateway URL and verifies it.
func fetchBlock(ctx context.Context, hc *http.Client, c cid.Cid, from string) (block []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	u, err := url.Parse(from)
	if err != nil {
		return nil, err
	}
	gateway := fetch.Server{Base: u, HTTP: hc, Refused: func(resp *http.Response) error {
		return fmt.Errorf("status %d %s", resp.StatusCode, http.StatusText(resp.StatusCode)) // resp.Status is text of the provider
	}}
	if _, err := gateway.Do(ctx, fetch.Ask{Query: u.Query(), Header: http.Header{"Accept": {"application/vnd.ipld.raw"}},
		Limit: maxFetchBytes}, &block); err != nil {
		return nil, err
	}
	return block, checkBlock(c, block)
}
