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
	"github.com/signpost-index/signpost/internal/fetch"
	"github.com/signpost-index/signpost/internal/httpath"
)

const (
	// maxFetchBytes bounds a fetched block in bytes: as much as we publish.
	maxFetchBytes = maxSection
	// fetchTimeout bounds one attempt, so that one silent provider does not
	// use up the caller's time.
	fetchTimeout = 30 * time.Second
	// maxAttempts bounds the addresses tried: a find result may name very many.
	maxAttempts = 64
)

// FetchProvider is a provider that may have a block, as in a find result.
type FetchProvider struct {
	ID       peer.ID // for messages only; may be empty
	Addrs    []multiaddr.Multiaddr
	Metadata []byte
}

// An Attempt is one provider's or address's answer that was not the block.
type Attempt struct {
	From string // URL, address or peer ID
	Err  error
}

// FetchError says what each provider answered. It unwraps to their errors.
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

// Fetch gets block c from the first provider that has it: providers in order,
// the HTTP addresses of each in order, only those whose metadata says
// transport-ipfs-gateway-http. What they send is taken only if it matches c,
// whose hash function must be one that proves something. It returns the block
// and the URL it came from; the block of an identity CID comes from "the CID".
// The error is a *FetchError, or the context's. hc may be nil.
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
		for _, a := range p.places(c) {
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

// places lists the URLs where the provider would have the block, and with an error
// what is in the way of others.
func (p FetchProvider) places(c cid.Cid) (all []Attempt) {
	name := cmp.Or(p.ID.String(), "provider")
	records, _ := metadata.Parse(p.Metadata)
	if !slices.ContainsFunc(records, func(r metadata.Record) bool { return r.Code == metadata.IPFSGatewayHTTP }) {
		return []Attempt{{name, fmt.Errorf("does not speak %s", metadata.IPFSGatewayHTTP)}}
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

// fetchBlock asks one gateway and checks what it sends.
func fetchBlock(ctx context.Context, hc *http.Client, c cid.Cid, from string) (block []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	u, err := url.Parse(from)
	if err != nil {
		return nil, err
	}
	gateway := fetch.Server{Base: u, HTTP: hc, Refused: func(resp *http.Response) error { return fmt.Errorf("status %s", resp.Status) }}
	if _, err := gateway.Do(ctx, fetch.Ask{Query: u.Query(), Header: http.Header{"Accept": {"application/vnd.ipld.raw"}}, Limit: maxFetchBytes}, &block); err != nil {
		return nil, err
	}
	return block, checkBlock(c, block)
}
