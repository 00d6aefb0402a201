package main

import (
	"context"
	"fmt"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/features/metering"
)

// Limits of the request for the counts of an index. A large index takes longer, and has the counts ready for the next command.
const (
	countsTimeout  = time.Second
	maxCountsBytes = 64 << 20
)

// describeSize returns the lines of signpost status with the size of the index and its largest providers. It prefers the metered
// total, because stats counts each replica.
func describeSize(c *cli.Context, stats find.Stats) string {
	if c.Bool(flagJSON) {
		return ""
	}
	ctx, cancel := context.WithTimeout(c.Context, countsTimeout)
	defer cancel()
	if server, err := fetch.At(c.String(flagFind), askingClient(c), ""); err == nil {
		var counts metering.Report
		header, err := server.Do(ctx, fetch.Ask{Path: metering.Path, Limit: maxCountsBytes}, &counts)
		if err == nil && !counts.MeasuredAt.IsZero() && header.Get(find.HeaderPartial) == "" {
			lines := fmt.Sprintf("about %s index entries\n", humanize.Comma(int64(counts.Totals.Active.Entries)))
			if largest := metering.Largest(metering.Named, &counts); len(largest) > 1 && c.String(flagPublisher) == "" {
				lines += metering.Describe(largest) + "\n"
			}
			return lines
		}
	}
	return fmt.Sprintf("about %s index entries, including any replicas\n", humanize.Comma(stats.EntriesEstimate))
}
