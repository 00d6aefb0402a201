package main

import (
	"cmp"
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
	"github.com/signpost-index/signpost/internal/advice"
	"github.com/signpost-index/signpost/internal/coverage/judge"
	"github.com/signpost-index/signpost/internal/service/states"
	"github.com/signpost-index/signpost/internal/text"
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
			"doc/manual/troubleshooting.md says what you can do about them.",
		Subcommands: []*cli.Command{
			nodeCommand("requeue", "retry a rejected advertisement", "CID",
				"ad requeue baguqeera...\n\n"+
					"Remove the cause of the rejection first: doc/manual/troubleshooting.md says how to find it.", tellIndexer(runRequeue)),
			nodeCommand("skip", "skip a waiting advertisement, or a gap in the chain", "CID",
				"ad skip --publisher 12D3KooW... --reason 'history lost' baguqeera...\n\n"+
					"If you skip a gap, the chain is treated as starting after it.", tellIndexer(runSkip),
				stringFlag(flagPublisher, "", "`PEERID` of the chain's publisher (required)"),
				stringFlag(flagReason, "", "`TEXT` that gives the reason; the indexer stores it with the advertisement")),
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
	return ad.String() + " will be retried", client.Requeue(c.Context, ad)
}

func runSkip(c *cli.Context, client *admin.Client) (string, error) {
	ad, err := parseAd(c.Args().First())
	if err != nil {
		return "", err
	}
	if c.String(flagPublisher) == "" {
		return "", misused("--%s is required: give the peer ID of the publisher", flagPublisher)
	}
	publisher, err := peerOf(c.String(flagPublisher), nodePeers(c.Context, client))
	if err != nil {
		return "", err
	}
	return ad.String() + " is skipped", client.Skip(c.Context, publisher, ad, cmp.Or(c.String(flagReason), "skipped by an operator"))
}

func runResync(c *cli.Context, client *admin.Client) (string, error) {
	ids, err := peerArgs(c, client)
	if err != nil {
		return "", err
	}
	depth := c.Int(flagDepth)
	if depth < 0 {
		return "", misused("--%s %d: give a number of advertisements, or 0 for all", flagDepth, depth)
	}
	return fmt.Sprintf("resync of %s started; %s shows the progress", ids[0], advice.PublisherStatus.With(ids[0])),
		client.Sync(c.Context, ids[0], admin.SyncOptions{Depth: depth, Resync: true})
}

// runProgress prints a publisher's progress at one indexer. With --watch, it prints every change.
func runProgress(c *cli.Context, client *admin.Client, standings statesClient, publisher peer.ID) error {
	shown, begin := "", time.Now()
	return showOrWatch(c, func() error {
		p, err := client.Progress(c.Context, publisher)
		var content screen.Text
		entries, _ := standings.list(c.Context, states.All, publisher) // earlier releases do not have this route
		if len(entries) == 1 && entries[0].Standing.Finds != judge.All {
			if errors.Is(err, admin.ErrNotFound) {
				p, err = admin.Progress{Publisher: publisher, NeverFetched: true}, nil
			}
			content.Line("  content     %s", entries[0].Standing.Sentence())
		}
		if errors.Is(err, admin.ErrNotFound) {
			return fmt.Errorf("this indexer has no publisher %s; %s shows which indexer has it",
				publisher, advice.PoolExplain.With(publisher))
		}
		if err != nil {
			return explainAdminError(c, "indexer", err)
		}
		story := progressStory(p, begin) + content.String() // use a fixed time, so that the text changes only if the progress does
		if story == shown {
			return nil
		}
		shown = story
		if c.Bool(flagJSON) {
			return show(c, p, nil)
		}
		// Write the text directly, so that CIDs are not abbreviated: signpost ad needs complete CIDs.
		_, err = io.WriteString(c.App.Writer, progressStory(p, time.Now())+content.String())
		return err
	})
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
