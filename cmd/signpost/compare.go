package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/multiformats/go-multihash"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/cmd/signpost/internal/compare"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/ipnisync/streams"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/internal/network/clienttls"
)

const (
	flagManifest = cliflag.Manifest

	// defaultPublisherSample is the number of multihashes to sample from a publisher if --sample is not set.
	defaultPublisherSample = 1000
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
			return misused("%w", err)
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
	result, err := compare.Indexes(c.Context, indexes, keys, c.App.ErrWriter)
	if err != nil {
		return cli.Exit(err, exitUnknown)
	}
	err = show(c, result, result.Text)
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

// samplePublisher samples the chain of the publisher that --publisher and --addr name.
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
	keys, err := compare.SamplePublisher(c.Context, pub, c.Int(flagSample))
	if err != nil {
		return nil, cli.Exit(err, exitUnknown)
	}
	return keys, nil
}

// sampleIndex samples the chains of random publishers that index lists.
func sampleIndex(c *cli.Context, index *find.Client) ([]multihash.Multihash, error) {
	streams, err := streams.Open(c.Bool(flagAllowPrivate))
	if err != nil {
		return nil, err
	}
	defer streams.Close()
	client := ipnihttp.NewClient(ipnihttp.ClientConfig{AllowPrivate: c.Bool(flagAllowPrivate), Streams: streams, Roots: clienttls.Roots})
	defer client.Close()
	keys, err := compare.SampleIndex(c.Context, index, client, c.Int(flagSample), c.App.ErrWriter)
	if err != nil {
		return nil, cli.Exit(err, exitUnknown)
	}
	return keys, nil
}

// sampleFile returns the multihashes that the --manifest file lists. If --sample is set, it returns an evenly spaced
// sample of them.
func sampleFile(c *cli.Context, file string) ([]multihash.Multihash, error) {
	keys, err := compare.ReadManifest(file, os.Stdin)
	if err != nil {
		return nil, misused("--%s: %w", flagManifest, err)
	}
	if c.IsSet(flagSample) {
		keys = compare.SampleEvenly(keys, c.Int(flagSample))
	}
	return keys, nil
}
