package schema

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
)

// The signatures of advertisements and extended providers are libp2p envelopes. They share one domain and have
// different payload types. The payload is the sha2-256 multihash of a preimage, which is the concatenation of these
// fields without separators:
//
//	ad:                PreviousID Entries Provider Addresses… Metadata IsRm
//	extended provider: PreviousID Entries Provider ContextID
//	                   ID Addresses… Metadata Override
//
// IsRm and Override are encoded as one byte, 0 or 1. The advertisement's signature covers neither ContextID nor
// ExtendedProvider. Those fields are authenticated only by the signed head, which links to the advertisement by CID.
const (
	envelopeDomain      = "indexer"
	adPayloadType       = "/indexer/ingest/adSignature"
	extendedPayloadType = "/indexer/ingest/extendedProviderSignature"
)

// Sign validates the advertisement and sets its Signature. The key does not have to be the provider's. For an
// advertisement with extended providers, use [Advertisement.SignWithExtended].
func (a *Advertisement) Sign(key crypto.PrivKey) error {
	if a.ExtendedProvider != nil {
		return errors.New("sign ad: the ad has extended providers, so their keys are required too")
	}
	return a.sign(key)
}

// SignWithExtended validates the advertisement, signs it with the main key, and sets the Signature of every extended
// provider. It obtains the key of each extended provider by calling keyOf with the provider's ID field. It does not
// call keyOf for the provider that owns the main key.
func (a *Advertisement) SignWithExtended(main crypto.PrivKey, keyOf func(id string) (crypto.PrivKey, error)) error {
	if a.ExtendedProvider == nil {
		return errors.New("sign ad: it has no extended providers")
	}
	if err := a.Validate(); err != nil {
		return fmt.Errorf("sign ad: %w", err)
	}
	for i := range a.ExtendedProvider.Providers {
		if err := a.signExtended(&a.ExtendedProvider.Providers[i], main, keyOf); err != nil {
			return err
		}
	}
	return a.sign(main)
}

func (a *Advertisement) sign(key crypto.PrivKey) error {
	if err := a.Validate(); err != nil {
		return fmt.Errorf("sign ad: %w", err)
	}
	sig, err := seal(key, adPayloadType, a.preimage())
	if err != nil {
		return fmt.Errorf("sign ad of provider %s: %w", a.Provider, err)
	}
	a.Signature = sig
	return nil
}

func (a *Advertisement) signExtended(p *Provider, main crypto.PrivKey, keyOf func(id string) (crypto.PrivKey, error)) error {
	id, err := parsePeerID(p.ID)
	if err != nil {
		return fmt.Errorf("sign extended provider: %w", err)
	}
	key := main
	if !id.MatchesPrivateKey(main) {
		if key, err = keyOf(p.ID); err != nil {
			return fmt.Errorf("sign extended provider: key of %s: %w", p.ID, err)
		}
		if !id.MatchesPrivateKey(key) {
			return fmt.Errorf("sign extended provider: the key for %s belongs to another peer", p.ID)
		}
	}
	sig, err := seal(key, extendedPayloadType, a.extendedPreimage(p))
	if err != nil {
		return fmt.Errorf("sign extended provider %s: %w", p.ID, err)
	}
	p.Signature = sig
	return nil
}

// Verify validates the advertisement, checks its signature and those of its extended providers, and returns the
// advertisement's signer. The caller must decide whether the signer may publish on behalf of the provider.
//
// Each extended provider must be signed with its own key. The specification requires that, although the reference
// implementation does not check it. The extended providers of a removal are not checked, and the caller must ignore them.
//
// Verify returns an error from [Advertisement.Validate] or one that matches [ErrBadSignature].
func (a *Advertisement) Verify() (signer peer.ID, err error) {
	if a.IsRm && a.ExtendedProvider != nil {
		bare := *a
		bare.ExtendedProvider = nil
		return bare.Verify()
	}
	if err := a.Validate(); err != nil {
		return "", err
	}
	signer, err = verifyEnvelope(a.Signature, a.preimage())
	if err != nil {
		return "", err
	}
	if a.ExtendedProvider == nil {
		return signer, nil
	}
	for i := range a.ExtendedProvider.Providers {
		if err := a.verifyExtended(&a.ExtendedProvider.Providers[i]); err != nil {
			return "", err
		}
	}
	return signer, nil
}

func (a *Advertisement) verifyExtended(p *Provider) error {
	signer, err := verifyEnvelope(p.Signature, a.extendedPreimage(p))
	if err != nil {
		return fmt.Errorf("extended provider %s: %w", p.ID, err)
	}
	id, err := parsePeerID(p.ID)
	if err != nil {
		return fmt.Errorf("extended provider %w", err)
	}
	if signer != id {
		return fmt.Errorf("%w: extended provider %s is signed by %s", ErrBadSignature, p.ID, signer)
	}
	return nil
}

// preimage returns the bytes that the advertisement's signature covers.
func (a *Advertisement) preimage() []byte {
	return appendBool(slices.Concat(a.PreviousID.Bytes(), a.Entries.Bytes(), []byte(a.Provider+strings.Join(a.Addresses, "")), a.Metadata),
		a.IsRm)
}

// extendedPreimage returns the bytes that the signature of extended provider p covers.
func (a *Advertisement) extendedPreimage(p *Provider) []byte {
	b := slices.Concat(a.PreviousID.Bytes(), a.Entries.Bytes(), []byte(a.Provider), a.ContextID,
		[]byte(p.ID+strings.Join(p.Addresses, "")), p.Metadata)
	return appendBool(b, a.ExtendedProvider.Override)
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}
