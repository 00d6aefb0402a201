package main

import (
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/service/follow"
	"github.com/signpost-index/signpost/internal/text"
)

const (
	flagFollow         = "follow"
	flagFollowInterval = "follow-interval"
)

func followFlags() []cli.Flag {
	return []cli.Flag{
		settings.ListFlag(flagFollow, "base `URL` of another IPNI index; ingest the publishers that it lists "+
			"(doc/manual/follow.md); repeatable"),
		durationFlag(flagFollowInterval, follow.DefaultInterval,
			"`TIME` between polls of the provider list of an index in --follow; if that index runs Signpost, "+
				"changes arrive immediately instead"),
	}
}

// followConfig parses and validates the flags of followFlags.
func followConfig(c *cli.Context) (urls []string, interval time.Duration, err error) {
	urls = settings.ListOf(c, flagFollow)
	interval = c.Duration(flagFollowInterval)
	if interval < time.Second {
		return nil, 0, misused("--%s %v: give a time of a second or more, such as 1m", flagFollowInterval, interval)
	}
	if err := follow.Validate(urls, interval); err != nil {
		return nil, 0, misused("--%s: %v", flagFollow, err)
	}
	return urls, interval, nil
}

// followingText describes the sync progress for each index that --follow names.
func followingText(s screen.Layout, all []admin.Followed) string {
	var t screen.Text
	for _, f := range all {
		if f.LastRead.IsZero() && f.Error == "" {
			t.Line("following %s: not read yet", f.URL)
			continue
		}
		counts := fmt.Sprintf("%s caught up, %s behind, %s unreachable", comma(f.CaughtUp), comma(f.Behind), comma(f.Unreachable))
		if f.Excluded > 0 {
			counts += fmt.Sprintf(", %s excluded by the policy", comma(f.Excluded))
		}
		if f.Incomplete > 0 {
			counts += fmt.Sprintf(", %s incomplete", comma(f.Incomplete))
		}
		if f.NoPublisher > 0 {
			counts += fmt.Sprintf(", %s without a publisher", comma(f.NoPublisher))
		}
		if f.Behind > 0 {
			counts += "; lag " + text.Seconds(f.LagSeconds)
		}
		t.Line("following %s: %s", f.URL, counts)
		if f.InitialSync != nil {
			t.Line("  initial sync %s", follow.ProgressBar(*f.InitialSync, f.AdsPerSecond))
		}
		if f.Error != "" {
			t.Line("  failing: %s", s.Cause(f.Error))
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
