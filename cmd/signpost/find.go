package main

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/cmd/signpost/internal/failure"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/ingest/metadata"
	"github.com/signpost-index/signpost/ingest/publish"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/internal/content/selection"
)

const (
	flagFetch        = "fetch"
	flagOutput       = "output"
	flagFindProvider = "provider"
	// maxShownContext limits the displayed length of a context ID in a terminal.
	maxShownContext = 24
)

var errNobody = errors.New("no provider found")

func findCommand() *cli.Command {
	return &cli.Command{
		Name:      "find",
		Usage:     "find the providers of a CID or multihash, and fetch its block",
		ArgsUsage: "CID...",
		Description: "For clients and operators. Example:\n" +
			"  signpost find bafy...\n" +
			"  signpost find bafy... --fetch --output block.bin\n\n" +
			"Instead of a CID, you can give a multihash in base58 or hex, an ipfs:// URL or a gateway URL,\n" +
			"and you can give up to 1000 of them. The exit code is 1 if one of them has no provider, is\n" +
			"denied, or is inconclusive because an indexer did not respond.",
		Flags: []cli.Flag{
			stringFlag(flagFind, defaultFindURL, "`URL` of the frontend or indexer to query"),
			memberFlag(),
			wideFlag(),
			stringFlag(flagFindProvider, "", "show only the records of the provider with this peer `ID`"),
			&cli.IntFlag{Name: flagLimit, Value: selection.MaxLimit, Usage: "show at most `N` records of each CID, the most useful first"},
			boolFlag(flagFetch, "fetch the block from a provider and verify it"),
			stringFlag(flagOutput, "", "with --fetch: `FILE` to write the block to, or - for stdout"),
		},
		Action: runFind,
	}
}

func runFind(c *cli.Context) error {
	switch n := c.NArg(); {
	case n == 0 || n > find.MaxBatch:
		return misused("find takes 1 to %d CIDs or multihashes, got %d; see signpost find --help", find.MaxBatch, n)
	case n > 1 && (c.Bool(flagFetch) || c.String(flagOutput) != ""):
		return misused("--%s takes one CID, got %d", flagFetch, n)
	case c.String(flagOutput) != "" && !c.Bool(flagFetch):
		return misused("--%s requires --%s", flagOutput, flagFetch)
	}
	q, err := findQuery(c)
	if err != nil {
		return err
	}
	if err := usePublicPort(c, flagFind); err != nil {
		return err
	}
	stdout := c.App.Writer
	if c.String(flagOutput) == "-" { // reserve stdout for the block
		c.App.Writer = c.App.ErrWriter
	}
	asked := make(map[string]string) // maps each multihash to the argument that named it
	var cids []cid.Cid
	var keys []multihash.Multihash
	var bad error // errors for invalid arguments
	for _, arg := range c.Args().Slice() {
		key, err := parseKey(arg)
		if err != nil {
			bad = errors.Join(bad, err)
			continue
		}
		if _, twice := asked[string(key.Hash())]; !twice {
			asked[string(key.Hash())], cids, keys = arg, append(cids, key), append(keys, key.Hash())
		}
	}
	if len(keys) == 0 {
		return bad
	}
	if len(keys) == 1 && c.Bool(flagFetch) && cids[0].Prefix().MhType == multihash.IDENTITY {
		return fetchFound(c, stdout, cids[0], nil) // an identity CID contains its data
	}
	client, err := find.NewClient(c.String(flagFind), outsideClient(c))
	if err != nil {
		return misused("--%s: %w", flagFind, err)
	}
	start := time.Now()
	b, err := lookup(c.Context, client, q, keys...)
	if err != nil {
		return explainLookupError(c, err)
	}
	elapsed := time.Since(start).Round(time.Microsecond)
	if c.NArg() == 1 && len(b.Denied) > 0 {
		return notFound(b, keys, asked)
	}
	if err := printFound(c, b, asked); err != nil {
		return err
	}
	if c.NArg() > 1 {
		fmt.Fprintf(c.App.ErrWriter, "%d of %d found in %v\n", len(b.Results), len(keys), elapsed)
	} else if len(b.Results) > 0 && !c.Bool(flagJSON) {
		fmt.Fprintf(c.App.ErrWriter, "%s in %v\n", text.Count(len(b.Results[0].ProviderResults), "result"), elapsed)
	}
	if len(b.Missing) > 0 && len(b.Results) > 0 {
		fmt.Fprintf(c.App.ErrWriter, "the answer may be incomplete: %s\n", failure.Text(&find.PartialError{Missing: b.Missing}))
	}
	for _, r := range b.Results {
		if r.ProviderResults[0].Source != "" {
			fmt.Fprintf(c.App.ErrWriter, "the results for %s come from the fallback index\n", asked[string(r.Multihash)])
		}
	}
	for _, mh := range b.Truncated {
		fmt.Fprintf(c.App.ErrWriter, "%s has more records than are shown; use --%s to see the records of one provider\n",
			asked[string(mh)], flagFindProvider)
	}
	if err := errors.Join(notFound(b, keys, asked), bad); err != nil || !c.Bool(flagFetch) {
		return err
	}
	return fetchFound(c, stdout, cids[0], b.Results[0].ProviderResults)
}

// findQuery returns the query that the flags describe.
func findQuery(c *cli.Context) (q selection.Query, err error) {
	q.Limit = c.Int(flagLimit)
	if q.Limit < 1 {
		return q, misused("--%s: want at least 1, got %d", flagLimit, q.Limit)
	}
	if text := c.String(flagFindProvider); text != "" {
		if q.Provider, err = userinput.PeerID(text); err != nil {
			return q, misused("--%s: %w", flagFindProvider, err)
		}
	}
	return q, nil
}

// explainLookupError adds a hint to the error of a failed lookup request.
func explainLookupError(c *cli.Context, err error) error {
	if errors.Is(err, find.ErrNoLookups) {
		return fmt.Errorf("--%s: %w", flagFind, err)
	}
	if member := memberOf(c); member != nil && member.PublicURL == c.String(flagFind) {
		return fmt.Errorf("ask %s: %w; is signpost serve running on this machine?", member.PublicURL, err)
	}
	return fmt.Errorf("ask %s: %w; is a frontend or indexer running at --%s?", c.String(flagFind), err, flagFind)
}

// parseKey parses a CID in any form that find.ParseCID accepts. A multihash is returned as a raw CID.
func parseKey(text string) (cid.Cid, error) {
	key, _, err := find.ParseCID(text)
	if err != nil {
		return cid.Undef, misused("%w", err)
	}
	return key, nil
}

// parseAd parses the CID of an advertisement.
func parseAd(text string) (cid.Cid, error) {
	ad, err := parseKey(text)
	if err == nil && ad.Type() == cid.Raw {
		return cid.Undef, misused("%q names a raw block: want the CID of an advertisement, such as baguqeera...", text)
	}
	return ad, err
}

// lookup looks up the given multihashes, and merges and orders the results for each. It also applies q itself, in case
// the server ignores the query. For a single multihash it uses GET instead of a batch request, because a frontend may
// have cached the GET response.
func lookup(ctx context.Context, client *find.Client, q selection.Query, keys ...multihash.Multihash) (find.Batch, error) {
	var f find.Finder = client
	if len(keys) == 1 {
		f = withoutBatches{Finder: client, Selector: find.SourceOf(client)}
	}
	b, err := find.SourceOf(f).SelectBatch(ctx, keys, q)
	found := b.Results
	b.Results = nil
	for _, r := range found {
		results, omitted := selection.Choose(find.Merge(r.ProviderResults), q)
		same := func(mh multihash.Multihash) bool { return string(mh) == string(r.Multihash) }
		if omitted == selection.Truncated && !slices.ContainsFunc(b.Truncated, same) {
			b.Truncated = append(b.Truncated, r.Multihash)
		}
		evidence := selection.Evidence{HasResults: len(results) > 0, Partial: len(b.Missing) > 0}
		switch evidence.Outcome() {
		case selection.Found:
			b.Results = append(b.Results, find.MultihashResult{Multihash: r.Multihash, ProviderResults: results})
		case selection.Inconclusive:
			b.Unknown = append(b.Unknown, r.Multihash)
		}
	}
	return b, err
}

// withoutBatches hides the batch methods of a client.
type withoutBatches struct {
	find.Finder
	selection.Selector[find.ProviderResult]
}

// denied is the JSON form of a denied key, as in a frontend's response.
type denied struct {
	Key    string
	Kind   find.DenyKind
	Reason string
}

// printFound prints the results of a lookup. argByKey maps each multihash to the command-line argument that named it.
func printFound(c *cli.Context, b find.Batch, argByKey map[string]string) error {
	out := struct {
		MultihashResults []find.MultihashResult `json:",omitzero"`
		Unknown          []string               `json:",omitempty"`
		Denied           []denied               `json:",omitempty"`
		Truncated        []string               `json:",omitempty"`
	}{MultihashResults: b.Results}
	if c.NArg() > 1 {
		out.MultihashResults = append([]find.MultihashResult{}, b.Results...)
		for _, mh := range b.Unknown {
			out.Unknown = append(out.Unknown, argByKey[string(mh)])
		}
	}
	for _, mh := range b.Truncated {
		out.Truncated = append(out.Truncated, argByKey[string(mh)])
	}
	for _, d := range b.Denied {
		out.Denied = append(out.Denied, denied{argByKey[string(d.Multihash)], d.Err.Kind, d.Err.Reason})
	}
	return show(c, out, func(s screen.Layout) (text string) {
		for _, r := range b.Results {
			if c.NArg() > 1 {
				text += argByKey[string(r.Multihash)] + "\n"
			}
			text += resultTable(s, r.ProviderResults)
		}
		return text
	})
}

// notFound returns an error that lists the keys that were not found, inconclusive or denied, or nil if there are none.
func notFound(b find.Batch, keys []multihash.Multihash, asked map[string]string) error {
	var nobody, open []string
	for _, mh := range keys {
		same := func(other multihash.Multihash) bool { return string(other) == string(mh) }
		switch {
		case slices.ContainsFunc(b.Results, func(r find.MultihashResult) bool { return same(r.Multihash) }):
		case slices.ContainsFunc(b.Denied, func(d find.Denied) bool { return same(d.Multihash) }):
		case slices.ContainsFunc(b.Unknown, same):
			open = append(open, asked[string(mh)])
		default:
			nobody = append(nobody, asked[string(mh)])
		}
	}
	var errs []error
	if len(nobody) > 0 {
		errs = append(errs, fmt.Errorf("%s: %w", strings.Join(nobody, ", "), errNobody))
	}
	if len(open) > 0 {
		errs = append(errs, fmt.Errorf("%s: inconclusive: %w", strings.Join(open, ", "), &find.PartialError{Missing: b.Missing}))
	}
	for _, d := range b.Denied {
		errs = append(errs, fmt.Errorf("%s: %w", asked[string(d.Multihash)], d.Err))
	}
	return errors.Join(errs...)
}

func resultTable(s screen.Layout, results []find.ProviderResult) string {
	var rows [][]any
	for _, r := range results {
		rows = append(rows,
			[]any{r.Provider.ID, text.All(r.Provider.Addrs), metadata.Protocols(r.Metadata),
				s.Cut(base64.StdEncoding.EncodeToString(r.ContextID), maxShownContext)})
	}
	return s.Table([]string{"provider", screen.Below + "addresses", screen.Below + "protocols", "context ID"}, rows)
}

func fetchFound(c *cli.Context, stdout io.Writer, key cid.Cid, results []find.ProviderResult) error {
	start := time.Now()
	block, from, err := fetchBlock(c.Context, key, results)
	if err != nil {
		return err
	}
	elapsed := time.Since(start).Round(time.Microsecond)
	switch file := c.String(flagOutput); file {
	case "":
	case "-":
		if _, err := screen.Verbatim(stdout).Write(block); err != nil {
			return err
		}
	default:
		if err := os.WriteFile(file, block, 0o644); err != nil {
			return fmt.Errorf("--%s: %w", flagOutput, err)
		}
	}
	fmt.Fprintf(c.App.ErrWriter, "fetched %s from %s in %v, bytes verified against the CID\n",
		screen.Bytes(int64(len(block))), api.PlainText(from, 0), elapsed)
	return nil
}

func fetchBlock(ctx context.Context, key cid.Cid, results []find.ProviderResult) ([]byte, string, error) {
	var providers []publish.FetchProvider
	for _, r := range results {
		providers = append(providers, publish.FetchProvider{Addrs: r.Provider.Addrs, Metadata: r.Metadata})
	}
	return publish.Fetch(ctx, httpclients.Outside(), key, providers)
}
