package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

const (
	// sampledPublishers is the number of publishers to sample. Many listed publishers are unreachable, so up to
	// maxTriedPublishers are tried, each for at most sampleTimeout.
	sampledPublishers  = 20
	maxTriedPublishers = 100
	sampleTimeout      = 20 * time.Second
	// sampledAds is the maximum number of advertisements to sample from one chain.
	sampledAds = 100

	maxManifest = 64 << 20
)

// SampleIndex picks random publishers that an index lists, and samples multihashes from their chains. It reads each
// chain backward from the last advertisement that the index has applied. It returns at most size multihashes, and writes the
// number of sampled publishers to notes.
func SampleIndex(
	ctx context.Context, index *find.Client, client *ipnihttp.Client, size int, notes io.Writer,
) ([]multihash.Multihash, error) {
	infos, err := index.Providers(ctx)
	if err != nil && len(infos) == 0 {
		return nil, fmt.Errorf("list the providers of %s: %w", index, err)
	}
	candidates := sampleCandidates(infos)
	if len(candidates) == 0 {
		return nil, fmt.Errorf(
			"%s lists no publishers to sample: list the more complete index first, or give --%s", index, cliflag.Manifest)
	}

	perPublisher := max(size/min(len(candidates), sampledPublishers), 1)
	var keys []multihash.Multihash
	var firstErr error
	tried, sampled := 0, 0
	for tried < len(candidates) && sampled < sampledPublishers {
		batch := candidates[tried:min(len(candidates), tried+sampledPublishers-sampled)]
		tried += len(batch)
		samples, errs := fetch.All(batch, len(batch), func(p find.ProviderInfo) ([]multihash.Multihash, error) {
			pub, err := client.Publisher(*p.Publisher)
			if err != nil {
				return nil, err
			}
			ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
			defer cancel()
			return sampleChain(ctx, pub, p.LastAdvertisement, perPublisher)
		})
		for n, sample := range samples {
			if len(sample) > 0 {
				sampled++
			}
			keys = append(keys, sample...)
			firstErr = cmp.Or(firstErr, errs[n])
		}
	}
	if errors.Is(firstErr, ipnihttp.ErrPrivateAddress) {
		firstErr = fmt.Errorf("%w; to sample such publishers, add --%s", firstErr, cliflag.AllowPrivate)
	}
	if sampled == 0 {
		firstErr = cmp.Or(firstErr, errors.New("the publishers' newest advertisements have no entries"))
		return nil, errors.New("no publisher could be sampled: " + api.PlainText(firstErr.Error(), 0))
	}
	fmt.Fprintf(notes, "sampled %d of %s tried\n", sampled, text.Count(tried, "publisher"))
	return SampleEvenly(keys, size), nil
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

// SamplePublisher returns at most size multihashes from the first entry chunks of the publisher's newest advertisements.
func SamplePublisher(ctx context.Context, pub *ipnihttp.Publisher, size int) ([]multihash.Multihash, error) {
	head, err := pub.Head(ctx)
	if err != nil {
		return nil, err
	}
	return sampleChain(ctx, pub, head.Head, size)
}

// sampleChain samples multihashes from an advertisement and its predecessors, up to the given limit. If an error
// occurs, it returns the multihashes collected so far together with the error.
func sampleChain(ctx context.Context, pub *ipnihttp.Publisher, at cid.Cid, limit int) (keys []multihash.Multihash, err error) {
	for n := 0; at.Defined() && n < sampledAds && len(keys) < limit; n++ {
		ad, chunk, err := firstChunk(ctx, pub, at)
		if err != nil {
			return keys, err
		}
		keys = append(keys, SampleEvenly(chunk, max(limit/10, 1))...)
		at = ad.PreviousID
	}
	return keys[:min(len(keys), limit)], nil
}

// firstChunk fetches an advertisement and the multihashes of its first entry chunk. It returns no multihashes if the
// advertisement has no entries, or if they are a HAMT.
func firstChunk(ctx context.Context, pub *ipnihttp.Publisher, at cid.Cid) (*schema.Advertisement, []multihash.Multihash, error) {
	block, err := pub.Block(ctx, at, ipnihttp.HintAdvertisement)
	if err != nil {
		return nil, nil, err
	}
	ad, err := schema.DecodeAdvertisement(at, block)
	if err != nil || ad.IsRm || ad.Entries == schema.NoEntries {
		return ad, nil, err
	}
	if block, err = pub.Block(ctx, ad.Entries, ipnihttp.HintEntryChunk); err != nil {
		return nil, nil, err
	}
	chunk, err := schema.DecodeEntryChunk(ad.Entries, block)
	if err != nil {
		return ad, nil, nil
	}
	return ad, chunk.Entries, nil
}

// SampleEvenly returns an evenly spaced sample of at most n of the given multihashes.
func SampleEvenly(keys []multihash.Multihash, n int) []multihash.Multihash {
	if len(keys) <= n {
		return keys
	}
	out := make([]multihash.Multihash, n)
	for i := range out {
		out[i] = keys[i*len(keys)/n]
	}
	return out
}

// ReadManifest returns the multihashes that a file lists, one per line. The file "-" stands for stdin.
func ReadManifest(file string, stdin io.Reader) ([]multihash.Multihash, error) {
	var text []byte
	var err error
	if file == "-" {
		text, err = userinput.ReadAll(stdin, maxManifest)
	} else {
		text, err = userinput.ReadFile(file, maxManifest)
	}
	if err != nil {
		return nil, err
	}
	var keys []multihash.Multihash
	for n, line := range strings.Split(string(text), "\n") {
		words := userinput.Words(line)
		if len(words) == 0 {
			continue
		}
		key, err := find.ParseKey(words[0])
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", n+1, err)
		}
		keys = append(keys, key)
	}
	return keys, nil
}
