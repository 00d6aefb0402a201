package ingest

// This file checks the ads that a walk has loaded, and converts them to the form that the log takes.

import (
	"context"
	"errors"
	"fmt"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store"
)

// adsPerVerifier is the number of ads from which verifying them is worth another goroutine.
const adsPerVerifier = 32

// verifyAll calls verify for each loaded ad, on several CPUs if there are many.
func (s *session) verifyAll(ctx context.Context, jobs []job) ([]store.Advertisement, error) {
	ads := make([]store.Advertisement, len(jobs))
	verify := func(first, end int) error {
		l := &lane{session: s, walking: true}
		defer l.releaseCPU()
		for n := first; n < end; n++ {
			if err := l.acquireCPU(ctx); err != nil {
				return err
			}
			ads[n] = s.verify(jobs[n].id, jobs[n].ad)
			if l.cpuSlot.expired() {
				l.releaseCPU()
			}
		}
		return nil
	}
	share := max(adsPerVerifier, (len(jobs)+s.i.cfg.Processors-1)/s.i.cfg.Processors)
	var others errgroup.Group
	for first := share; first < len(jobs); first += share {
		others.Go(func() error { return verify(first, min(first+share, len(jobs))) })
	}
	err := verify(0, min(share, len(jobs)))
	return ads, errors.Join(err, others.Wait())
}

// verify checks an ad, and returns it in the form that the log takes.
func (s *session) verify(id cid.Cid, ad *schema.Advertisement) store.Advertisement {
	out := store.Advertisement{CID: id, Previous: ad.PreviousID}
	provider, err := s.validateAd(ad)
	if err != nil {
		out.Rejection = err.Error()
		if ad.IsRm || ad.Entries == schema.NoEntries {
			out.Rejection += rejected.NoContent
		}
		return out
	}
	out.Kind = effectOf(ad)
	out.Body = facts.Body{Provider: provider, ContextID: ad.ContextID, Metadata: ad.Metadata}
	if out.Kind == facts.Addition {
		out.Entries = ad.Entries
	}
	out.Addrs = validAddrs(ad.Addresses)
	out.Extension = extensionOf(ad, provider)
	return out
}

// validateAd checks an ad's signature, its fields and the publishing policy. It returns the provider, or the reason for the
// ad's rejection.
func (s *session) validateAd(ad *schema.Advertisement) (peer.ID, error) {
	signer, err := ad.Verify()
	if err != nil {
		return "", fmt.Errorf(rejected.Unverified+"%w", err)
	}
	if err := ad.CheckIngest(); err != nil {
		return "", err
	}
	provider, err := ad.ProviderID()
	if err != nil {
		return "", err
	}
	// rejected.CauseOf parses the next two reasons.
	if !s.i.cfg.MaySign(signer, provider) {
		return "", fmt.Errorf("signed by %s"+rejected.MayNotPublish+"%s", signer, provider)
	}
	if !s.i.cfg.MayPublish(s.publisher, provider) {
		return "", fmt.Errorf("published by %s"+rejected.MayNotPublish+"%s", s.publisher, provider)
	}
	return provider, nil
}

// effectOf returns the kind of change that a valid ad requests.
func effectOf(ad *schema.Advertisement) facts.Kind {
	switch {
	case ad.IsRm:
		return facts.Removal
	case len(ad.Metadata) == 0: // CheckIngest rejects entries without metadata
		return facts.Neutral
	case ad.Entries == schema.NoEntries:
		return facts.Update
	}
	return facts.Addition
}

// extensionOf returns the extended providers of an ad, without malformed addresses. It returns nil if the ad does not change them.
//
// As the specification requires, an extended provider that has no address is omitted. The exception is the ad's own
// provider. It is recognized by its decoded peer ID, because one ID has several text forms.
func extensionOf(ad *schema.Advertisement, provider peer.ID) *facts.Extension {
	// The specification says to ignore the extended providers of a removal, and of an override without a context ID.
	if ad.ExtendedProvider == nil || ad.IsRm || ad.ExtendedProvider.Override && len(ad.ContextID) == 0 {
		return nil
	}
	extension := &facts.Extension{Override: ad.ExtendedProvider.Override}
	for _, p := range ad.ExtendedProvider.Providers {
		id, err := userinput.PeerID(p.ID)
		addrs := validAddrs(p.Addresses)
		if err != nil || (len(addrs) == 0 && id != provider) {
			continue
		}
		extension.Providers = append(extension.Providers, facts.ExtendedProvider{ID: id, Addrs: addrs, Metadata: p.Metadata})
	}
	return extension
}

func validAddrs(texts []string) []string {
	out := make([]string, 0, len(texts))
	for _, t := range texts {
		if _, err := userinput.Multiaddr(t); err == nil {
			out = append(out, t)
		}
	}
	return out
}
