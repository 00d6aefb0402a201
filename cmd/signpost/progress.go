package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/features/statelist"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

const (
	flagReason = "reason"
	flagDepth  = "depth"
	flagWatch  = "watch"
	// watchPollInterval is the polling interval of --watch.
	watchPollInterval = time.Second
)

// adCommand returns the commands that act on individual advertisements at an indexer.
func adCommand() *cli.Command {
	return &cli.Command{
		Name:  "ad",
		Usage: "make an indexer retry or skip advertisements",
		Description: forIndexer + "status --admin http://localhost:3002 --publisher 12D3KooW...\n" +
			"  signpost ad requeue baguqeera...\n\n" +
			"The first command lists the advertisements that are waiting, and why.\n" +
			"doc/manual/troubleshooting.md says what you can do about them.\n\n" +
			"In a pool, these commands affect all replicas. With --data, they go to the indexer that reads\n" +
			"the publisher's chain. If you give --admin, it must name an owner of the publisher.",
		Subcommands: []*cli.Command{
			nodeCommand("requeue", "retry a rejected advertisement", "CID",
				"ad requeue baguqeera...\n\n"+
					"Remove the cause of the rejection first: doc/manual/troubleshooting.md says how to find it.", tellIndexer(runRequeue)),
			nodeCommand("skip", "skip a waiting advertisement, or a gap in the chain", "CID",
				"ad skip --publisher 12D3KooW... --reason 'history lost' baguqeera...\n\n"+
					"If you skip a gap, the chain is treated as starting after it.", tellIndexer(runSkip),
				stringFlag(flagPublisher, "", "`PEERID` of the chain's publisher (required)"),
				stringFlag(flagReason, "", "`TEXT` that gives the reason; the indexer stores it with the advertisement"),
				&cli.BoolFlag{Name: flagAcceptLoss, Hidden: true, Usage: "has no effect; accepted for existing scripts"}),
			nodeCommand("resync", "reprocess a publisher's advertisements", "PEERID",
				"ad resync --depth 100 12D3KooW...\n\n"+
					"It fetches all entries again. A change of the policy does not need it.", tellIndexer(runResync),
				&cli.IntFlag{Name: flagDepth, EnvVars: settings.Env(flagDepth),
					Usage: "`NUMBER` of advertisements, counted from the newest; 0 for all"}),
		},
	}
}

func runRequeue(c *cli.Context, client *admin.Client) (string, error) {
	ad, err := parseAd(c.Args().First())
	if err != nil {
		return "", err
	}
	targets, err := allTargets(c, client)
	if err != nil {
		return "", err
	}
	where, err := changeAt(targets, func(t target) error { return t.Requeue(c.Context, ad) })
	return ad.String() + " will be retried" + where, err
}

func runSkip(c *cli.Context, client *admin.Client) (string, error) {
	ad, err := parseAd(c.Args().First())
	if err != nil {
		return "", err
	}
	if c.String(flagPublisher) == "" {
		return "", misused("--%s is required: give the peer ID of the publisher", flagPublisher)
	}
	publisher, targets, err := publisherTargets(c, client, c.String(flagPublisher))
	if err != nil {
		return "", err
	}
	reason := cmp.Or(c.String(flagReason), "skipped by an operator")
	where, err := changeAt(targets, func(t target) error { return t.Skip(c.Context, publisher, ad, reason) })
	return ad.String() + " is skipped" + where, err
}

func runResync(c *cli.Context, client *admin.Client) (string, error) {
	depth := c.Int(flagDepth)
	if depth < 0 {
		return "", misused("--%s %d: give a number of advertisements, or 0 for all", flagDepth, depth)
	}
	publisher, targets, err := publisherTargets(c, client, c.Args().First())
	if err != nil {
		return "", err
	}
	where, err := changeAt(targets, func(t target) error {
		return t.Sync(c.Context, publisher, admin.SyncOptions{Depth: depth, Resync: true})
	})
	started := advice.Textf("resync of %s started%s; %s shows the progress", publisher, where, advice.PublisherStatus.With(publisher))
	return suggest(c, started), err
}

// indexerProgress is a publisher's progress at one indexer.
type indexerProgress struct {
	admin.Progress
	Indexer string `json:",omitempty"` // the indexer's address, unless the operator has named it
	Error   string `json:",omitempty"` // why the progress is not known
	content string // what clients find, if that is not everything
}

func (p indexerProgress) text(now time.Time) string {
	var t screen.Text
	if p.Error != "" {
		t.Line("at %s, the progress is not known: %s", p.Indexer, p.Error)
		return t.String()
	}
	if p.Indexer != "" {
		t.Line("at %s:", p.Indexer)
	}
	t.WriteString(progressStory(p.Progress, now))
	if p.content != "" {
		t.Line("  content     %s", p.content)
	}
	return t.String()
}

func fetchProgress(ctx context.Context, client *admin.Client, standings statesClient, publisher peer.ID) (p indexerProgress, err error) {
	p.Progress, err = client.Progress(ctx, publisher)
	entries, _ := standings.list(ctx, statelist.All, publisher) // the state only adds to the progress
	if len(entries) == 1 && entries[0].Standing.Finds != judge.All {
		if errors.Is(err, admin.ErrNotFound) {
			p.Progress, err = admin.Progress{Publisher: publisher, NeverFetched: true}, nil
		}
		p.content = entries[0].Standing.Sentence()
	}
	return p, err
}

// progressAtOwners resolves a publisher's ID or name, and returns its progress at each owner. The command must have only --data.
func progressAtOwners(c *cli.Context, given string) (peer.ID, []indexerProgress, error) {
	publisher, targets, err := publisherTargets(c, nil, given)
	if err != nil {
		return publisher, nil, err
	}
	ctx, cancel := context.WithTimeout(c.Context, surveyTimeout)
	defer cancel()
	hc := poolClient(c)
	all, errs := fetch.All(ownersAmong(targets), surveyAtOnce, func(t target) (indexerProgress, error) {
		standings, err := newStatesClient(t.String(), hc, "")
		if err != nil {
			return indexerProgress{}, err
		}
		p, err := fetchProgress(ctx, t.Client, standings, publisher)
		p.Indexer, p.Publisher = t.address, publisher
		if err != nil {
			p.Error = text.Brief(err)
		}
		return p, nil
	})
	return publisher, all, errors.Join(errs...)
}

// runProgress prints the progress of the publisher in --publisher, at the named indexer or at its owners. With --watch, it prints every
// change.
func runProgress(c *cli.Context, from statusSource) error {
	shown, begin := make(map[string]string), time.Now()
	return showOrWatch(c, func() error {
		all, err := from.progress(c)
		if err != nil {
			return err
		}
		for _, p := range all {
			story := p.text(begin) // use a fixed time, so that the text changes only if the progress does
			if story == shown[p.Indexer] {
				continue
			}
			shown[p.Indexer] = story
			if err := printProgress(c, p); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s statusSource) progress(c *cli.Context) ([]indexerProgress, error) {
	if unnamedMember(c) != nil {
		_, all, err := progressAtOwners(c, c.String(flagPublisher))
		return all, explainAdminError(c, "assigner", err)
	}
	p, err := fetchProgress(c.Context, s.node, s.states, s.only)
	if errors.Is(err, admin.ErrNotFound) {
		explain := advice.Setup{Assigner: advice.UnknownAssigner}.Complete(advice.PoolExplain.With(s.only))
		return nil, advice.Errorf("this indexer has no publisher %s; %s shows which indexer has it", s.only, explain)
	}
	return []indexerProgress{p}, explainAdminError(c, "indexer", err)
}

func printProgress(c *cli.Context, p indexerProgress) error {
	if c.Bool(flagJSON) {
		return show(c, p, nil)
	}
	// Write the text directly, so that CIDs are not abbreviated: signpost ad needs complete CIDs.
	_, err := io.WriteString(c.App.Writer, p.text(time.Now()))
	return err
}

// progressStory formats the progress of a publisher's chain.
func progressStory(p admin.Progress, now time.Time) string {
	var t screen.Text
	state := "all known advertisements are processed"
	if p.NeverFetched {
		state = "never fetched"
	} else if p.Pending > 0 || len(p.Gaps) > 0 {
		state = fmt.Sprintf("%s ads are waiting", humanize.Comma(int64(p.Pending)))
		if len(p.Gaps) > 0 {
			state += fmt.Sprintf(", the chain has %d gaps", len(p.Gaps))
		}
	} else if p.Above > 0 {
		state = "its older advertisements are being read"
	} else if !p.NextTry.IsZero() {
		state += ", but the last sync with the publisher failed"
	}
	t.Line("publisher %s: %s", p.Publisher, state)
	if len(p.Addrs) > 0 {
		t.Line("  reached at  %s", strings.Join(p.Addrs, " "))
	}
	if p.Mark != "" {
		t.Line("  done up to  %s, %s", p.Mark, ago(p.MarkTime, now))
	}
	if p.Above > 0 {
		t.Line("  beyond it   %s newer ads are done", humanize.Comma(int64(p.Above)))
	}
	if s := p.Running; s != nil {
		t.Line("  working     since %s: %s ads scanned, %s done, %d failed attempts, %s multihashes in %s",
			ago(s.Since, now), humanize.Comma(int64(s.Scanned)), humanize.Comma(int64(s.Done)), s.Failed,
			humanize.Comma(int64(s.Multihashes)), humanize.IBytes(uint64(max(s.Bytes, 0))))
	}
	for n, d := range slices.Concat(p.Gaps, p.Delayed) {
		what, next := "delayed     ad", "now"
		if n < len(p.Gaps) {
			what = "gap         the chain breaks off at"
		}
		if d.Next.After(now) {
			next = "in " + d.Next.Sub(now).Round(time.Second).String()
		}
		t.Line(
			"  %s %s: tried %d times since %s, next attempt %s: %s", what, d.Ad, d.Attempts, ago(d.Since, now), next, text.Cause(d.Reason))
	}
	if p.LastError != "" {
		t.Line("  last error  %s: %s", ago(p.LastErrorTime, now), text.Cause(p.LastError))
	}
	if p.NextTry.After(now) {
		t.Line("  next try    in %s, or as soon as it announces", p.NextTry.Sub(now).Round(time.Second))
	}
	return t.String()
}

func ago(t, now time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return humanize.RelTime(t, now, "ago", "from now")
}
