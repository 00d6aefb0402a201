package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/features/follow"
)

const (
	flagFollow         = "follow"
	flagFollowOnly     = "follow-only"
	flagFollowInterval = "follow-interval"
)

func followFlags() []cli.Flag {
	return []cli.Flag{
		settings.ListFlag(flagFollow, "base `URL` of another IPNI index; ingest the publishers that it lists "+
			"(doc/manual/follow.md); repeatable"),
		settings.NameListFlag(flagFollowOnly, "with --follow: ingest only the publisher or provider with this `PEERID`; repeatable"),
		durationFlag(flagFollowInterval, follow.DefaultInterval,
			"`TIME` between polls of the provider list of an index in --follow; if that index runs Signpost, "+
				"changes arrive immediately instead"),
	}
}

// following holds the values of followFlags.
type following struct {
	urls     []string
	only     []peer.ID
	interval time.Duration
}

// followConfig parses and validates the flags of followFlags.
func followConfig(c *cli.Context) (following, error) {
	f := following{urls: settings.ListOf(c, flagFollow), interval: c.Duration(flagFollowInterval)}
	if f.interval < time.Second {
		return following{}, misused("--%s %v: give a time of a second or more, such as 1m", flagFollowInterval, f.interval)
	}
	if slices.Equal(f.urls, []string{none}) {
		f.urls = nil
	}
	if err := follow.Validate(f.urls, f.interval); err != nil {
		return following{}, misused("--%s: %w", flagFollow, err)
	}
	for _, list := range settings.ListOf(c, flagFollowOnly) {
		for _, word := range strings.Fields(strings.ReplaceAll(list, ",", " ")) {
			id, err := userinput.PeerID(word)
			if err != nil {
				return following{}, misused("--%s %q: %w", flagFollowOnly, word, err)
			}
			f.only = append(f.only, id)
		}
	}
	if len(f.only) > 0 && len(f.urls) == 0 {
		return following{}, misused("--%s requires --%s URL", flagFollowOnly, flagFollow)
	}
	return f, nil
}

// followingText describes the sync progress for each index that --follow names.
func followingText(s screen.Layout, all []admin.Followed) string {
	var t screen.Text
	for _, f := range all {
		if f.LastRead.IsZero() && f.Error == "" {
			t.Line("following %s: not read yet", f.URL)
			continue
		}
		counts := fmt.Sprintf("%s caught up, %s behind, %s unreachable",
			screen.Comma(f.CaughtUp), screen.Comma(f.Behind), screen.Comma(f.Unreachable))
		if f.Excluded > 0 {
			counts += fmt.Sprintf(", %s excluded by the policy", screen.Comma(f.Excluded))
		}
		if f.Incomplete > 0 {
			counts += fmt.Sprintf(", %s incomplete", screen.Comma(f.Incomplete))
		}
		if f.NoPublisher > 0 {
			counts += fmt.Sprintf(", %s without a publisher", screen.Comma(f.NoPublisher))
		}
		if f.Behind > 0 {
			counts += "; lag " + text.Seconds(f.LagSeconds)
		}
		t.Line("following %s: %s", f.URL, counts)
		if f.InitialSync != nil {
			t.Line("  initial sync %s", follow.ProgressBar(f))
		}
		if f.Error != "" {
			t.Line("  failing: %s", s.Cause(f.Error))
		}
		if problem := follow.DescribeUnmatched(f.Selection); problem != "" {
			t.Line("  %s", problem)
		}
		if f.Selection != nil && len(f.Selection.Removable) > 0 {
			t.Line("  --%s has stopped %s; to free the space, run %s",
				flagFollowOnly, text.Count(f.Selection.Stopped, "publisher"), s.Suggest(advice.StoreRemoveUnfollowed.With()))
		}
		if f.Invalid > 0 {
			t.Line("  skipped %s in the provider list", text.Count(f.Invalid, "invalid record"))
		}
		if f.UnreachableError != "" {
			t.Line("  unreachable, for example %s", f.UnreachableError)
		}
	}
	return t.String()
}
