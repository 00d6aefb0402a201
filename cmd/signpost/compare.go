package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/ingest/ipnisync"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/httpclients"
	"github.com/signpost-index/signpost/internal/userinput"
)

const (
	flagManifest = "manifest"

	maxManifest = 64 << 20
	// defaultPublisherSample is the number of multihashes to sample from a publisher if --sample is not set.
	defaultPublisherSample = 1000
	// sampledAds is the maximum number of advertisements to sample.
	sampledAds = 100
)

func compareCommand() *cli.Command {
	return &cli.Command{
		Name:      "compare",
		Usage:     "show where the results of two or more indexes differ",
		ArgsUsage: "URL URL...",
		Description: "For operators who move to another index, or want to verify a copy. Example:\n" +
			"  signpost compare http://OLD:3000 http://NEW:3000\n" +
			"  signpost compare http://OLD:3000 http://NEW:3000 --publisher 12D3KooW... --addr https://pub.example.com\n" +
			"  signpost compare http://OLD:3000 http://NEW:3000 --manifest cids.txt\n\n" +
			"Each URL is a frontend or indexer, of Signpost or storetheindex. The command looks up the same\n" +
			"multihashes in all of them: those in a manifest with one CID per line (- for stdin), or a sample\n" +
			"of the newest advertisements of --publisher. By default, it samples up to 20 random publishers\n" +
			"of the first index. It compares the providers, context IDs, metadata, addresses and number of\n" +
			"results, and reports the differences for each provider.\n\n" +
			"Exit code: 0 if all results are equal, 1 if they differ, 2 for wrong usage, 3 if the comparison\n" +
			"is inconclusive because an index did not answer or no index found any of the multihashes.",
		Flags: []cli.Flag{
			stringFlag(flagManifest, "", "`FILE` with one CID or multihash per line, or - for stdin"),
			stringFlag(flagPublisher, "", "`PEERID` of the publisher whose newest advertisements are sampled"),
			settings.ListFlag(flagAddr, "with --publisher: `ADDR` (multiaddr or URL) of its chain; repeatable"),
			&cli.IntFlag{Name: flagSample, Value: defaultPublisherSample, EnvVars: settings.Env(flagSample),
				DefaultText: "all with --manifest, otherwise 1000", Usage: "maximum `NUMBER` of multihashes to look up"},
			boolFlag(flagAllowPrivate, "also sample publishers that the first index lists at private and loopback addresses"),
			wideFlag(),
		},
		Action: runCompare,
	}
}

func runCompare(c *cli.Context) error {
	if c.Int(flagSample) < 1 {
		return misused("--%s %d: give 1 or more", flagSample, c.Int(flagSample))
	}
	hc := httpclients.Outside()
	var indexes []*find.Client
	for _, u := range c.Args().Slice() {
		client, err := find.NewClient(u, hc)
		if err != nil {
			return misused("%v", err)
		}
		if err := client.Identify(c.Context); err != nil {
			return cli.Exit(fmt.Errorf("ask %s: %w", u, err), exitUnknown)
		}
		indexes = append(indexes, client)
	}
	keys, err := sample(c, indexes)
	if err != nil {
		return err
	}
	result, err := compareIndexes(c, indexes, keys)
	if err != nil {
		return cli.Exit(err, exitUnknown)
	}
	err = show(c, result, func(s screen.Layout) string { return comparisonText(s, result) })
	switch {
	case err != nil:
		return err
	case slices.Max(result.Undecided) > 0:
		return cli.Exit("some lookups were inconclusive: an indexer did not answer, or an answer was too large", exitUnknown)
	case len(result.Providers) > 0:
		return cli.Exit("", exitFailed)
	case result.Found == 0:
		return cli.Exit("no index found any of the multihashes, so no results were compared: use CIDs that are indexed", exitUnknown)
	}
	return nil
}

// sample returns the distinct multihashes to look up.
func sample(c *cli.Context, indexes []*find.Client) ([]multihash.Multihash, error) {
	var keys []multihash.Multihash
	var err error
	file := c.String(flagManifest)
	publisher := c.String(flagPublisher)
	switch {
	case file != "" && publisher != "":
		return nil, misused("--%s and --%s are mutually exclusive", flagManifest, flagPublisher)
	case publisher != "":
		keys, err = samplePublisher(c)
	case file != "":
		keys, err = sampleFile(c, file)
	case len(settings.ListOf(c, flagAddr)) > 0:
		return nil, misused("--%s requires --%s PEERID", flagAddr, flagPublisher)
	case len(indexes) == 0:
		return nil, misused("give the URLs of two or more indexes")
	default:
		keys, err = sampleIndex(c, indexes[0])
	}
	if err != nil {
		return nil, err
	}
	slices.SortFunc(keys, func(a, b multihash.Multihash) int { return bytes.Compare(a, b) })
	keys = slices.CompactFunc(keys, func(a, b multihash.Multihash) bool { return bytes.Equal(a, b) })
	if len(keys) == 0 {
		return nil, errors.New("no multihashes to look up: the sample is empty")
	}
	return keys, nil
}

// sampleEvenly returns an evenly spaced sample of at most n of the given multihashes.
func sampleEvenly(keys []multihash.Multihash, n int) []multihash.Multihash {
	if len(keys) <= n {
		return keys
	}
	out := make([]multihash.Multihash, n)
	for i := range out {
		out[i] = keys[i*len(keys)/n]
	}
	return out
}

// sampleFile returns the multihashes that the --manifest file lists, one per line. If --sample is set, it returns an
// evenly spaced sample of them.
func sampleFile(c *cli.Context, file string) ([]multihash.Multihash, error) {
	var text []byte
	var err error
	if file == "-" {
		text, err = userinput.ReadAll(os.Stdin, maxManifest)
	} else {
		text, err = userinput.ReadFile(file, maxManifest)
	}
	if err != nil {
		return nil, misused("--%s: %v", flagManifest, err)
	}
	var keys []multihash.Multihash
	for n, line := range strings.Split(string(text), "\n") {
		words := userinput.Words(line)
		if len(words) == 0 {
			continue
		}
		key, err := find.ParseKey(words[0])
		if err != nil {
			return nil, misused("--%s: line %d: %v", flagManifest, n+1, err)
		}
		keys = append(keys, key)
	}
	if c.IsSet(flagSample) {
		keys = sampleEvenly(keys, c.Int(flagSample))
	}
	return keys, nil
}

// samplePublisher samples the first entry chunk of each of the publisher's newest advertisements.
func samplePublisher(c *cli.Context) ([]multihash.Multihash, error) {
	info, err := publisherFlags(c)
	if err != nil {
		return nil, err
	}
	client, done, err := publisherClient()
	if err != nil {
		return nil, err
	}
	defer done()
	pub, err := client.Publisher(info)
	if err != nil {
		return nil, err
	}
	head, err := pub.Head(c.Context)
	if err != nil {
		return nil, cli.Exit(err, exitUnknown)
	}
	keys, err := sampleChain(c.Context, pub, head.Head, c.Int(flagSample))
	if err != nil {
		return nil, cli.Exit(err, exitUnknown)
	}
	return keys, nil
}

// sampleChain samples multihashes from an advertisement and its predecessors, up to the given limit. If an error
// occurs, it returns the multihashes collected so far together with the error.
func sampleChain(ctx context.Context, pub *ipnisync.Publisher, at cid.Cid, limit int) (keys []multihash.Multihash, err error) {
	for n := 0; at.Defined() && n < sampledAds && len(keys) < limit; n++ {
		ad, chunk, err := firstChunk(ctx, pub, at)
		if err != nil {
			return keys, err
		}
		keys = append(keys, sampleEvenly(chunk, max(limit/10, 1))...)
		at = ad.PreviousID
	}
	return keys[:min(len(keys), limit)], nil
}

// firstChunk fetches an advertisement and the multihashes of its first entry chunk. It returns no multihashes if the
// advertisement has no entries, or if they are a HAMT.
func firstChunk(ctx context.Context, pub *ipnisync.Publisher, at cid.Cid) (*schema.Advertisement, []multihash.Multihash, error) {
	block, err := pub.Block(ctx, at, ipnisync.HintAdvertisement)
	if err != nil {
		return nil, nil, err
	}
	ad, err := schema.DecodeAdvertisement(at, block)
	if err != nil || ad.IsRm || ad.Entries == schema.NoEntries {
		return ad, nil, err
	}
	if block, err = pub.Block(ctx, ad.Entries, ipnisync.HintEntryChunk); err != nil {
		return nil, nil, err
	}
	chunk, err := schema.DecodeEntryChunk(ad.Entries, block)
	if err != nil {
		return ad, nil, nil
	}
	return ad, chunk.Entries, nil
}

func comparisonText(s screen.Layout, r comparison) string {
	var out strings.Builder
	fmt.Fprintf(&out, "%s of %s multihashes were found in at least one index\n", comma(r.Found), comma(r.Asked))
	if r.Equal {
		fmt.Fprintf(&out, "the %d indexes return the same results and list the same providers\n", len(r.URLs))
		return out.String()
	}
	head := []string{"provider"}
	for n, u := range r.URLs {
		fmt.Fprintf(&out, "index %d: %s found %s", n+1, u, comma(r.FoundBy[n]))
		if r.Undecided[n] > 0 {
			fmt.Fprintf(&out, "; %s lookups were inconclusive", comma(r.Undecided[n]))
		}
		out.WriteString("\n")
		head = append(head, fmt.Sprintf("index %d lacks", n+1))
	}
	if len(r.Providers) == 0 {
		return out.String()
	}
	head = append(head, "other contexts", "other metadata", "other addresses")
	var rows [][]any
	for _, p := range r.Providers {
		row := []any{p.ID}
		for n := range r.URLs {
			cell := comma(p.Lacks[n])
			if p.Unlisted[n] {
				cell += ", not listed"
			}
			row = append(row, cell)
		}
		rows = append(rows, append(row, comma(p.Contexts), comma(p.Metadata), comma(p.Addresses)))
	}
	fmt.Fprintf(&out, "multihashes with different results: %s\n%s", comma(r.Different), s.Table(head, rows))
	for _, example := range r.Examples {
		fmt.Fprintf(&out, "for example %s: %s\n", example.Multihash, example.Difference)
	}
	return out.String()
}

func comma(n int) string { return humanize.Comma(int64(n)) }
