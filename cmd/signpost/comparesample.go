package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/ingest/ipnisync"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/httpclients"
	"github.com/signpost-index/signpost/internal/text"
)

const (
	// sampledPublishers is the number of publishers to sample. Many listed publishers are unreachable, so up to
	// maxTriedPublishers are tried, each for at most sampleTimeout.
	sampledPublishers  = 20
	maxTriedPublishers = 100
	sampleTimeout      = 20 * time.Second
)

// sampleIndex picks random publishers that an index lists, and samples multihashes from their chains. It reads each
// chain backward from the last advertisement that the index has applied.
func sampleIndex(c *cli.Context, index *find.Client) ([]multihash.Multihash, error) {
	infos, err := index.Providers(c.Context)
	if err != nil && len(infos) == 0 {
		return nil, cli.Exit(fmt.Errorf("list the providers of %s: %w", index, err), exitUnknown)
	}
	candidates := sampleCandidates(infos)
	if len(candidates) == 0 {
		problem := fmt.Sprintf("%s lists no publishers to sample: list the more complete index first, or give --%s", index, flagManifest)
		return nil, cli.Exit(problem, exitUnknown)
	}
	streams, err := ipnisync.OpenStreams(c.Bool(flagAllowPrivate))
	if err != nil {
		return nil, err
	}
	defer streams.Close()
	client := ipnisync.NewClient(ipnisync.ClientConfig{AllowPrivate: c.Bool(flagAllowPrivate), Streams: streams, Roots: httpclients.Roots})
	defer client.Close()

	perPublisher := max(c.Int(flagSample)/min(len(candidates), sampledPublishers), 1)
	var keys []multihash.Multihash
	var failure error
	tried, sampled := 0, 0
	for tried < len(candidates) && sampled < sampledPublishers {
		batch := candidates[tried:min(len(candidates), tried+sampledPublishers-sampled)]
		tried += len(batch)
		samples, errs := fetch.All(batch, len(batch), func(p find.ProviderInfo) ([]multihash.Multihash, error) {
			pub, err := client.Publisher(*p.Publisher)
			if err != nil {
				return nil, err
			}
			ctx, cancel := context.WithTimeout(c.Context, sampleTimeout)
			defer cancel()
			return sampleChain(ctx, pub, p.LastAdvertisement, perPublisher)
		})
		for n, sample := range samples {
			if len(sample) > 0 {
				sampled++
			}
			keys = append(keys, sample...)
			failure = cmp.Or(failure, errs[n])
		}
	}
	if errors.Is(failure, ipnisync.ErrPrivateAddress) {
		failure = fmt.Errorf("%w; to sample such publishers, add --%s", failure, flagAllowPrivate)
	}
	if sampled == 0 {
		failure = cmp.Or(failure, errors.New("the publishers' newest advertisements have no entries"))
		return nil, cli.Exit("no publisher could be sampled: "+api.PlainText(failure.Error(), 0), exitUnknown)
	}
	fmt.Fprintf(c.App.ErrWriter, "sampled %d of %s tried\n", sampled, text.Count(tried, "publisher"))
	return sampleEvenly(keys, c.Int(flagSample)), nil
}

// sampleCandidates picks up to maxTriedPublishers publishers at random. For each publisher, it returns the record of
// one of its providers.
func sampleCandidates(infos []find.ProviderInfo) []find.ProviderInfo {
	rand.Shuffle(len(infos), func(i, j int) { infos[i], infos[j] = infos[j], infos[i] })
	seen := make(map[peer.ID]bool)
	infos = slices.DeleteFunc(infos, func(p find.ProviderInfo) bool {
		if p.Publisher == nil || len(p.Publisher.Addrs) == 0 || !p.LastAdvertisement.Defined() || p.Inactive || seen[p.Publisher.ID] {
			return true
		}
		seen[p.Publisher.ID] = true
		return false
	})
	return infos[:min(len(infos), maxTriedPublishers)]
}
