package schema

import (
	"fmt"

	"github.com/ipfs/go-cid"
	"github.com/ipld/go-ipld-prime/datamodel"
	"github.com/ipld/go-ipld-prime/fluent/qp"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

// Advertisement is one element of an advertisement chain. It describes one change to the content that a provider
// offers. It is not safe for concurrent modification. Its IPLD schema is:
//
//	type Advertisement struct {
//		PreviousID       optional Link
//		Provider         String
//		Addresses        [String]
//		Signature        Bytes
//		Entries          Link
//		ContextID        Bytes
//		Metadata         Bytes
//		IsRm             Bool
//		ExtendedProvider optional ExtendedProvider
//	}
//
// Source: the IPNI specification, Advertisements.
type Advertisement struct {
	// PreviousID links to the previous advertisement. It is cid.Undef for the first advertisement of a chain.
	PreviousID cid.Cid
	// Provider is the peer ID, as text, of the provider that serves the content.
	Provider string
	// Addresses are the multiaddrs, as text, at which the provider serves the content. This package does not validate
	// them. The list may be empty.
	Addresses []string
	// Signature is a signed libp2p envelope. See [Advertisement.Verify].
	Signature []byte
	// Entries links to the first entry chunk or to a HAMT root, or is [NoEntries].
	Entries cid.Cid
	// ContextID, together with Provider, identifies the content that the advertisement refers to. It may be empty and
	// must not exceed MaxContextIDBytes.
	ContextID []byte
	// Metadata describes how to retrieve the content; package metadata parses it. It may be empty and must not exceed
	// MaxMetadataBytes.
	Metadata []byte
	// IsRm reports whether the advertisement removes all content under ContextID.
	IsRm bool
	// ExtendedProvider is nil when the ad does not change the extended
	// providers of its context ID.
	ExtendedProvider *ExtendedProvider
}

// ExtendedProvider lists additional providers of the content. It applies to the advertisement's context ID. If the
// context ID is empty, it applies to the entire chain. Its IPLD schema is:
//
//	type ExtendedProvider struct {
//		Providers [Provider]
//		Override  Bool
//	}
type ExtendedProvider struct {
	// Providers replaces the previous set of extended providers. An empty list removes the set.
	Providers []Provider
	// Override reports whether, for this context ID, Providers replaces the extended providers of the entire chain. If
	// it is false, Providers is added to them.
	Override bool
}

// Provider is one extended provider. Its IPLD schema is:
//
//	type Provider struct {
//		ID        String
//		Addresses [String]
//		Metadata  optional Bytes
//		Signature Bytes
//	}
type Provider struct {
	// ID is the peer ID as text.
	ID string
	// Addresses are multiaddrs as text. An entry without addresses has no effect.
	Addresses []string
	// Metadata describes how to retrieve content from this provider. If it is empty, a lookup returns the metadata with
	// which the content itself was advertised.
	Metadata []byte
	// Signature is a libp2p envelope signed with this provider's key. See [Advertisement.Verify].
	Signature []byte
}

// DecodeAdvertisement decodes block, whose CID is c. It checks the size, hash and structure as described in the package
// documentation. Use [Advertisement.Verify] to check field values and signatures. The result does not alias block.
//
// Errors match [ErrTooLarge], [ErrUnsupported], [ErrHashMismatch] or [ErrMalformed].
func DecodeAdvertisement(c cid.Cid, block []byte) (*Advertisement, error) {
	codec, err := openBlock(c, block, MaxAdBytes)
	if err != nil {
		return nil, fmt.Errorf("decode ad: %w", err)
	}
	ad := new(Advertisement)
	r := reader{codec: codec, b: block}
	if err := r.finish(ad.read(&r)); err != nil {
		return nil, fmt.Errorf("decode ad %s: %w", c, err)
	}
	return ad, nil
}

// maxAddresses limits the addresses of one provider, and maxExtended limits the extended providers of one
// advertisement. Both are far above real-world values. They bound the CPU time and memory needed to decode a block that
// is filled with tiny elements.
const (
	maxAddresses = 4096
	maxExtended  = 4096
)

func (a *Advertisement) read(r *reader) bool {
	return r.fields([]field{
		{"Addresses", false, func() bool { return r.strings(&a.Addresses, maxAddresses) }},
		{"ContextID", false, func() bool { return r.bytes(&a.ContextID) }},
		{"Entries", false, func() bool { return r.link(&a.Entries) }},
		{"ExtendedProvider", true, func() bool {
			a.ExtendedProvider = new(ExtendedProvider)
			return a.ExtendedProvider.read(r)
		}},
		{"IsRm", false, func() bool { return r.flag(&a.IsRm) }},
		{"Metadata", false, func() bool { return r.bytes(&a.Metadata) }},
		{"PreviousID", true, func() bool { return r.link(&a.PreviousID) }},
		{"Provider", false, func() bool { return r.string(&a.Provider) }},
		{"Signature", false, func() bool { return r.bytes(&a.Signature) }},
	})
}

func (xp *ExtendedProvider) read(r *reader) bool {
	return r.fields([]field{
		{"Override", false, func() bool { return r.flag(&xp.Override) }},
		{"Providers", false, func() bool {
			return r.list(maxExtended, func() bool {
				var p Provider
				ok := p.read(r)
				xp.Providers = append(xp.Providers, p)
				return ok
			})
		}},
	})
}

func (p *Provider) read(r *reader) bool {
	return r.fields([]field{
		{"Addresses", false, func() bool { return r.strings(&p.Addresses, maxAddresses) }},
		{"ID", false, func() bool { return r.string(&p.ID) }},
		{"Metadata", true, func() bool { return r.bytes(&p.Metadata) }},
		{"Signature", false, func() bool { return r.bytes(&p.Signature) }},
	})
}

// Encode returns the canonical encoding of the advertisement. Use [LinkOf] to compute its CID. Encode does not validate
// the fields, except that Entries must be defined.
func (a *Advertisement) Encode(codec Codec) ([]byte, error) {
	b, err := encodeMap(codec, func(ma datamodel.MapAssembler) {
		if a.PreviousID.Defined() {
			qp.MapEntry(ma, "PreviousID", link(a.PreviousID))
		}
		qp.MapEntry(ma, "Provider", qp.String(a.Provider))
		qp.MapEntry(ma, "Addresses", stringList(a.Addresses))
		qp.MapEntry(ma, "Signature", qp.Bytes(a.Signature))
		qp.MapEntry(ma, "Entries", link(a.Entries))
		qp.MapEntry(ma, "ContextID", qp.Bytes(a.ContextID))
		qp.MapEntry(ma, "Metadata", qp.Bytes(a.Metadata))
		qp.MapEntry(ma, "IsRm", qp.Bool(a.IsRm))
		if a.ExtendedProvider != nil {
			qp.MapEntry(ma, "ExtendedProvider", a.ExtendedProvider.node())
		}
	})
	if err != nil {
		return nil, fmt.Errorf("encode ad of provider %.64q: %w", a.Provider, err)
	}
	return b, nil
}

func (xp *ExtendedProvider) node() qp.Assemble {
	return qp.Map(2, func(ma datamodel.MapAssembler) {
		qp.MapEntry(ma, "Override", qp.Bool(xp.Override))
		qp.MapEntry(ma, "Providers", qp.List(int64(len(xp.Providers)), func(la datamodel.ListAssembler) {
			for i := range xp.Providers {
				qp.ListEntry(la, xp.Providers[i].node())
			}
		}))
	})
}

func (p *Provider) node() qp.Assemble {
	return qp.Map(4, func(ma datamodel.MapAssembler) {
		qp.MapEntry(ma, "ID", qp.String(p.ID))
		qp.MapEntry(ma, "Addresses", stringList(p.Addresses))
		qp.MapEntry(ma, "Metadata", qp.Bytes(p.Metadata))
		qp.MapEntry(ma, "Signature", qp.Bytes(p.Signature))
	})
}

// ProviderID parses Provider as a peer ID. Errors match [ErrMalformed].
func (a *Advertisement) ProviderID() (peer.ID, error) {
	id, err := parsePeerID(a.Provider)
	if err != nil {
		return "", fmt.Errorf("provider %w", err)
	}
	return id, nil
}

func parsePeerID(text string) (peer.ID, error) {
	id, err := userinput.PeerID(text)
	if err != nil {
		return "", fmt.Errorf("%w: peer ID %.200q: %v", ErrMalformed, text, err)
	}
	return id, nil
}
