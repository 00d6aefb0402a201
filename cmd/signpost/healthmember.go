package main

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// poolHealthTimeout leaves a member enough time to try both assigners.
const poolHealthTimeout = 9 * time.Second

// runMemberHealth prints the health of a pool, which it gets through a member. If that member reaches no assigner, it prints the
// conditions of the member's own indexer, and fails with exitUnknown.
func runMemberHealth(c *cli.Context, hc *http.Client, member *memberAccess) error {
	ctx, cancel := context.WithTimeout(c.Context, poolHealthTimeout)
	defer cancel()
	report, err := health.Ask(ctx, hc, member.called.URL(membership.Pool), "")
	switch status := fetch.StatusOf(err); {
	case err == nil:
		completeReport(setupOf(c.App), c.String(flagAdmin), report)
		return showHealth(c, report, []daemon{{Report: report}})
	case status == 0:
		return cli.Exit(fmt.Errorf("ask %s for the pool's health: %w; is signpost serve running on that machine?",
			member.called.Address, err), exitUnknown)
	case status != http.StatusServiceUnavailable:
		return cli.Exit(fmt.Errorf("ask %s for the pool's health: %w", member.called.Address, err), exitUnknown)
	}
	if !member.named && member.PublicURL != "" {
		if starting := startingMessage(checkReachable(ctx, hc, member.PublicURL, "/health")); starting != "" {
			return cli.Exit(starting, exitUnknown)
		}
	}
	const unknown = "the pool's health is not known"
	if own, err := health.Ask(ctx, hc, member.called.URL(membership.Admin), ""); err == nil && !c.Bool(flagJSON) {
		problems := problemsOf([]daemon{{Report: own}})
		err := show(c, nil, func(s screen.Layout) string {
			return unknown + "; this machine's indexer reports " + text.Count(len(problems), "condition") + "\n" + problemLines(s, problems)
		})
		if err != nil {
			return err
		}
	}
	var addresses []string
	for _, m := range member.Assigners {
		addresses = append(addresses, m.Address)
	}
	return cli.Exit(fmt.Errorf("%s: this machine cannot reach an assigner (%s), so it is cut off, or they are down; "+
		"check the network, or run this command on another member", unknown, strings.Join(addresses, ", ")), exitUnknown)
}
