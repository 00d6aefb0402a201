package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/ingest/ipnisync"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/clients"
	"github.com/signpost-index/signpost/internal/userinput"
)

const (
	flagManifest = "manifest"

	// comparedAtOnce is how many keys are asked about in one request.
	comparedAtOnce = 200
	// providersAtOnce are asked about at the same time.
	providersAtOnce = 32
	maxManifest     = 64 << 20
	// sampledAds bounds the advertisements that a sample is taken from.
	sampledAds = 100
)

func compareCommand() *cli.Command {
	return &cli.Command{
		Name:      "compare",
		Usage:     "show where two or more indexes answer differently",
		ArgsUsage: "URL URL...",
		Description: "For operators who move to another index, or doubt a copy. Example:\n" +
			"  signpost compare http://OLD:3000 http://NEW:3000 --publisher 12D3KooW... --addr https://pub.example.com\n" +
			"  signpost compare http://OLD:3000 http://NEW:3000 --manifest cids.txt\n\n" +
			"Each URL is a frontend or indexer, of Signpost or storetheindex. The command asks all of\n" +
			"them for the same multihashes: of the publisher's newest advertisements, or of a file with\n" +
			"a CID a line (- for stdin). It lists, for each provider, how much each index lacks.\n\n" +
			"Exit status: 0 if all answer the same, 1 if not, 2 for wrong usage, 3 if an index could not\n" +
			"be asked.",
		Flags: []cli.Flag{
			stringFlag(flagManifest, "", "`FILE` with a CID or multihash a line, or - for stdin"),
			stringFlag(flagPublisher, "", "`PEERID` of the publisher whose newest advertisements give the sample"),
			settings.ListFlag(flagAddr, "with --publisher: `ADDR` (multiaddr or URL) of its chain; repeatable"),
			&cli.IntFlag{Name: flagSample, Value: 1000, EnvVars: settings.Env(flagSample), Usage: "`NUMBER` of multihashes to ask for, at most"},
			wideFlag(),
		},
		Action: runCompare,
	}
}

// comparison is what compare prints with --json. Lists with an element for each index
// are in the order of URLs.
type comparison struct {
	URLs      []string
	Asked     int // multihashes
	Equal     bool
	Undecided []int              // multihashes that an index could not decide
	Providers []comparedProvider // that some index lacks something of
}

// comparedProvider is a provider of which the indexes know different things.
type comparedProvider struct {
	ID peer.ID
	// Lacks counts the multihashes that another index finds with this provider.
	Lacks []int
	// Unlisted: the index does not have the provider in its list of providers.
	Unlisted []bool
}

func runCompare(c *cli.Context) error {
	if c.Int(flagSample) < 1 {
		return misused("--%s %d: give a number from 1 on", flagSample, c.Int(flagSample))
	}
	hc := clients.Outside()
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
	keys, err := sample(c)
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
		return cli.Exit("some multihashes are not decided: an indexer did not answer", exitUnknown)
	case !result.Equal:
		return cli.Exit("", exitFailed)
	}
	return nil
}

// sample returns the multihashes to ask for, each once.
func sample(c *cli.Context) ([]multihash.Multihash, error) {
	var keys []multihash.Multihash
	var err error
	switch file, publisher := c.String(flagManifest), c.String(flagPublisher); {
	case file != "" && publisher != "":
		return nil, misused("--%s and --%s: give one of them", flagManifest, flagPublisher)
	case publisher != "":
		keys, err = samplePublisher(c)
	case file != "":
		keys, err = sampleFile(c, file)
	default:
		return nil, misused("what to ask for? Give --%s FILE, or --%s PEERID with --%s ADDR", flagManifest, flagPublisher, flagAddr)
	}
	if err != nil {
		return nil, err
	}
	slices.SortFunc(keys, func(a, b multihash.Multihash) int { return bytes.Compare(a, b) })
	keys = slices.CompactFunc(keys, func(a, b multihash.Multihash) bool { return bytes.Equal(a, b) })
	if len(keys) == 0 {
		return nil, errors.New("nothing to ask for: the sample is empty")
	}
	return keys, nil
}

// thin leaves at most n keys, taken evenly.
func thin(keys []multihash.Multihash, n int) []multihash.Multihash {
	if len(keys) <= n {
		return keys
	}
	out := make([]multihash.Multihash, n)
	for i := range out {
		out[i] = keys[i*len(keys)/n]
	}
	return out
}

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
	return thin(keys, c.Int(flagSample)), nil
}

// samplePublisher takes a part of the first entry chunk of each of the newest
// advertisements.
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
	var keys []multihash.Multihash
	most := c.Int(flagSample)
	for at, n := head.Head, 0; at.Defined() && n < sampledAds && len(keys) < most; n++ {
		ad, chunk, err := firstChunk(c.Context, pub, at)
		if err != nil {
			return nil, cli.Exit(err, exitUnknown)
		}
		keys = append(keys, thin(chunk, max(most/10, 1))...)
		at = ad.PreviousID
	}
	return keys[:min(len(keys), most)], nil
}

// firstChunk is empty if the advertisement has no entries, or a HAMT.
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

// compareIndexes asks all indexes for the same keys, and for their providers.
func compareIndexes(c *cli.Context, indexes []*find.Client, keys []multihash.Multihash) (r comparison, err error) {
	r = comparison{Asked: len(keys), Undecided: make([]int, len(indexes))}
	all := make(map[peer.ID]*comparedProvider)
	of := func(id peer.ID) *comparedProvider {
		if all[id] == nil {
			all[id] = &comparedProvider{ID: id, Lacks: make([]int, len(indexes)), Unlisted: make([]bool, len(indexes))}
		}
		return all[id]
	}
	listed := make(knownBy)
	for n, ix := range indexes {
		r.URLs = append(r.URLs, ix.String())
		infos, err := ix.Providers(c.Context)
		if err != nil {
			return r, fmt.Errorf("ask %s for its providers: %w", ix, err)
		}
		for _, info := range infos {
			listed.add(info.AddrInfo.ID, n, len(indexes))
		}
	}
	var g errgroup.Group
	g.SetLimit(providersAtOnce)
	listed.lacking(func(id peer.ID, n int) { // indexstar's list is not whole when it has just started
		by := listed[id]
		g.Go(func() error {
			_, err := indexes[n].Provider(c.Context, id)
			if by[n] = err == nil; errors.Is(err, find.ErrNotFound) {
				return nil
			}
			return err
		})
	})
	if err := g.Wait(); err != nil {
		return r, fmt.Errorf("ask for a provider: %w", err)
	}
	listed.lacking(func(id peer.ID, n int) { of(id).Unlisted[n] = true })
	defer screen.Progress(c.App.ErrWriter, "")
	asked := 0
	for part := range slices.Chunk(keys, comparedAtOnce) {
		found, err := r.ask(c.Context, indexes, part)
		if err != nil {
			return r, err
		}
		for _, providers := range found {
			providers.lacking(func(id peer.ID, n int) { of(id).Lacks[n]++ })
		}
		asked += len(part)
		screen.Progress(c.App.ErrWriter, fmt.Sprintf("%d of %d multihashes", asked, len(keys)))
	}
	for _, p := range all {
		r.Providers = append(r.Providers, *p)
	}
	slices.SortFunc(r.Providers, func(a, b comparedProvider) int {
		return cmp.Or(cmp.Compare(slices.Max(b.Lacks), slices.Max(a.Lacks)), cmp.Compare(a.ID, b.ID))
	})
	r.Equal = len(r.Providers) == 0 && slices.Max(r.Undecided) == 0
	return r, nil
}

// knownBy says of providers which of the indexes know them.
type knownBy map[peer.ID][]bool

func (k knownBy) add(id peer.ID, index, indexes int) {
	if k[id] == nil {
		k[id] = make([]bool, indexes)
	}
	k[id][index] = true
}

// lacking calls do for each provider and each index that does not know it.
func (k knownBy) lacking(do func(id peer.ID, index int)) {
	for id, by := range k {
		for n, knows := range by {
			if !knows {
				do(id, n)
			}
		}
	}
}

// ask returns the providers of each key that all indexes can decide, and counts the others.
func (r *comparison) ask(ctx context.Context, indexes []*find.Client, keys []multihash.Multihash) (map[string]knownBy, error) {
	found := make(map[string]knownBy)
	var undecided []multihash.Multihash
	for n, ix := range indexes {
		batch, err := ix.FindBatch(ctx, keys)
		if err != nil {
			return nil, fmt.Errorf("ask %s: %w", ix, err)
		}
		for _, f := range batch.Results {
			if found[string(f.Multihash)] == nil {
				found[string(f.Multihash)] = make(knownBy)
			}
			for _, p := range f.ProviderResults {
				found[string(f.Multihash)].add(p.Provider.ID, n, len(indexes))
			}
			if len(batch.Missing) > 0 { // it may have more providers
				batch.Unknown = append(batch.Unknown, f.Multihash)
			}
		}
		r.Undecided[n] += len(batch.Unknown)
		undecided = append(undecided, batch.Unknown...)
	}
	for _, mh := range undecided {
		delete(found, string(mh))
	}
	return found, nil
}

func comparisonText(s screen.Layout, r comparison) (text string) {
	if r.Equal {
		return fmt.Sprintf("all %d indexes answer the same for %s multihashes, and list the same providers\n", len(r.URLs), humanize.Comma(int64(r.Asked)))
	}
	head := []string{"provider"}
	for n, u := range r.URLs {
		text += fmt.Sprintf("index %d: %s", n+1, u)
		if r.Undecided[n] > 0 {
			text += fmt.Sprintf(", %s multihashes not decided", humanize.Comma(int64(r.Undecided[n])))
		}
		text += "\n"
		head = append(head, fmt.Sprintf("index %d lacks", n+1))
	}
	if len(r.Providers) == 0 {
		return text
	}
	var rows [][]any
	for _, p := range r.Providers {
		row := []any{p.ID}
		for n := range r.URLs {
			cell := humanize.Comma(int64(p.Lacks[n]))
			if p.Unlisted[n] {
				cell += ", not listed"
			}
			row = append(row, cell)
		}
		rows = append(rows, row)
	}
	return text + fmt.Sprintf("of %s multihashes:\n%s", humanize.Comma(int64(r.Asked)), s.Table(head, rows))
}
