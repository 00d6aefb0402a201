package follow

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

// Limits on a provider list. The sizes apply after decompression.
const (
	maxListBytes   = 512 << 20
	maxRecordBytes = 16 << 20 // a record includes all of its provider's extended providers
	maxProviders   = 250_000
	maxAddrs       = 32 // of a publisher, and again of a provider; libp2p hosts list each transport on each interface
	maxHeads       = 16
	maxAddrBytes   = 256
	maxIDBytes     = 128 // of a peer ID or a CID
)

// record holds the fields of a /providers entry that this package uses.
type record struct {
	AddrInfo              addrInfo
	LastAdvertisement     userinput.Link
	LastAdvertisementTime string           `json:",omitempty"`
	Heads                 []userinput.Link `json:",omitempty"`
	Publisher             addrInfo
	Inactive              bool   `json:",omitempty"`
	LastError             string `json:",omitempty"`
}

// addrInfo is a peer and its addresses, unparsed.
type addrInfo struct {
	ID    string
	Addrs []string
}

// hint is what a followed index's provider list says about one publisher. It is immutable once the whole list has been
// read.
type hint struct {
	providers []listedProvider
	addrs     []string
	// providerAddrs are the addresses at which the publisher serves content, if it is also a provider. An index lists only
	// one address for a publisher, which may be unusable, and the chain is often served at these addresses too.
	providerAddrs []string
	heads         []cid.Cid // see find.ProviderInfo.Heads
	updated       time.Time // when the index last applied one of the publisher's advertisements
	failing       bool      // the index reports an error for the publisher
	// chainless is true if the hint is not about a publisher, but about a provider whose record names none.
	chainless bool
	// digest is a hash of all fields except the time h.updated. It does not depend on the order of the providers, or on
	// the process that computed it.
	digest uint64
}

// listedProvider is a provider and its last advertisement, which may be undefined. storetheindex reports a different
// advertisement for each provider of a publisher.
type listedProvider struct {
	id peer.ID
	ad cid.Cid
}

// list is a followed index's provider list, grouped by publisher.
type list map[peer.ID]*hint

// listing is the decoded form of a record.
type listing struct {
	provider             listedProvider
	addrs, providerAddrs []string
	heads                []cid.Cid
	updated              time.Time
	failing              bool
}

// boundAddrs returns the addresses that are within the limits. It modifies its argument.
func boundAddrs(addrs []string) []string {
	addrs = slices.DeleteFunc(addrs, func(addr string) bool { return len(addr) > maxAddrBytes })
	return slices.Clone(addrs[:min(len(addrs), maxAddrs)])
}

// add merges the record of one provider into the list's entry for that provider's publisher. The newest record supplies
// the addresses.
func (l list) add(publisher peer.ID, r listing) {
	provider := r.provider
	addrs := boundAddrs(r.addrs)
	if !provider.ad.Defined() && len(addrs) == 0 && len(r.heads) == 0 {
		l.addChainless(provider.id)
		return
	}
	h := l[publisher]
	if h == nil || h.chainless {
		h = &hint{}
		l[publisher] = h
	}
	if len(h.addrs) == 0 || len(addrs) > 0 && r.updated.After(h.updated) {
		h.addrs = addrs
	}
	if r.updated.After(h.updated) {
		h.updated = r.updated
	}
	h.providers = append(h.providers, provider)
	h.failing = h.failing || r.failing
	fields := fmt.Appendf(nil, "%q %q %q %q %t", string(publisher), string(provider.id), provider.ad.KeyString(), addrs, r.failing)
	if provider.id == publisher {
		h.providerAddrs = boundAddrs(r.providerAddrs)
		fields = fmt.Appendf(fields, " %q", h.providerAddrs)
	}
	for _, head := range r.heads {
		fields = append(fields, head.KeyString()...)
		if len(h.heads) < maxHeads && head.Defined() && head.ByteLen() <= maxIDBytes && !slices.Contains(h.heads, head) {
			h.heads = append(h.heads, head)
		}
	}
	sum := sha256.Sum256(fields)
	h.digest += binary.BigEndian.Uint64(sum[:])
}

// addChainless adds a provider that has no chain, unless the same peer is listed as a publisher.
func (l list) addChainless(provider peer.ID) {
	if l[provider] == nil {
		sum := sha256.Sum256([]byte(provider))
		l[provider] = &hint{chainless: true, providers: []listedProvider{{id: provider}}, digest: binary.BigEndian.Uint64(sum[:])}
	}
}

// addRecord decodes one provider record from JSON and adds it to the list. It reports whether the record is valid.
func (l list) addRecord(raw []byte) bool {
	var r record
	if json.Unmarshal(raw, &r) != nil || max(len(r.AddrInfo.ID), len(r.Publisher.ID), r.LastAdvertisement.ByteLen()) > maxIDBytes {
		return false
	}
	provider, err := userinput.PeerID(r.AddrInfo.ID)
	if err != nil {
		return false
	}
	if r.Publisher.ID == "" {
		l.addChainless(provider)
		return true
	}
	publisher, err := userinput.PeerID(r.Publisher.ID)
	if err != nil {
		return false
	}
	// Ignore an invalid time. It only affects the order in which heads are fetched.
	updated, _ := time.Parse(time.RFC3339, r.LastAdvertisementTime)
	var heads []cid.Cid
	for _, head := range r.Heads {
		heads = append(heads, head.Cid)
	}
	l.add(publisher, listing{
		provider: listedProvider{provider, r.LastAdvertisement.Cid}, heads: heads,
		addrs: r.Publisher.Addrs, providerAddrs: r.AddrInfo.Addrs,
		updated: updated, failing: r.Inactive || r.LastError != "",
	})
	return true
}

// records converts the information about one publisher back to a /providers record for each of its providers.
func (h *hint) records(publisher peer.ID) []record {
	var r record
	r.Publisher.ID = publisher.String()
	r.Publisher.Addrs = h.addrs
	for _, head := range h.heads {
		r.Heads = append(r.Heads, userinput.Link{Cid: head})
	}
	if !h.updated.IsZero() {
		r.LastAdvertisementTime = h.updated.UTC().Format(time.RFC3339)
	}
	if h.failing {
		r.LastError = "see /providers"
	}
	records := make([]record, len(h.providers))
	for n, p := range h.providers {
		r.AddrInfo.ID = p.id.String()
		r.LastAdvertisement.Cid = p.ad
		records[n] = r
		if p.id == publisher {
			records[n].AddrInfo.Addrs = h.providerAddrs
		}
	}
	return records
}

// readList decodes a provider list one record at a time. It skips invalid records and returns their number, but fails
// if the list is truncated, exceeds a limit, or has only invalid records.
func readList(r io.Reader) (l list, invalid int, err error) {
	body := &boundedReader{r: r}
	dec := json.NewDecoder(body)
	first, err := dec.Token()
	if err != nil {
		return nil, 0, fmt.Errorf("the response is not a provider list: %w", err)
	}
	l = make(list)
	if first == nil { // Go encodes a nil slice as null
		return l, 0, nil
	}
	if first != json.Delim('[') {
		return nil, 0, errors.New("the response is not a provider list: want a JSON array")
	}
	var raw json.RawMessage
	count := 0
	for ; dec.More(); count++ {
		if count == maxProviders {
			return nil, 0, fmt.Errorf("the list has more than %d providers", maxProviders)
		}
		body.recordStart = dec.InputOffset()
		if err := dec.Decode(&raw); err != nil {
			return nil, 0, fmt.Errorf("read provider %d of the list: %w", count+1, err)
		}
		if !l.addRecord(raw) {
			invalid++
		}
	}
	if _, err := dec.Token(); err != nil {
		return nil, 0, fmt.Errorf("read the end of the provider list: %w", err)
	}
	if invalid > 0 && invalid == count {
		return nil, 0, errors.New("the response is not a provider list: no element is a valid provider")
	}
	return l, invalid, nil
}

// boundedReader enforces maxListBytes and maxRecordBytes. The second limit bounds the memory of the JSON decoder, which
// buffers a whole record.
type boundedReader struct {
	r           io.Reader
	read        int64
	recordStart int64 // offset of the record that is being decoded
}

func (b *boundedReader) Read(p []byte) (int, error) {
	switch {
	case b.read > maxListBytes:
		return 0, fmt.Errorf("the list is larger than %d MiB", maxListBytes>>20)
	case b.read-b.recordStart > maxRecordBytes:
		return 0, fmt.Errorf("the record is larger than %d MiB", maxRecordBytes>>20)
	}
	n, err := b.r.Read(p[:min(len(p), 1<<20)])
	b.read += int64(n)
	return n, err
}
