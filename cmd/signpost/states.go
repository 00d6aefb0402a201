package main

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/features/adstatus"
	"github.com/signpost-index/signpost/internal/features/statelist"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

const (
	flagState = "state"

	maxStatesBytes = 256 << 20
	// Limits of the status requests for a frontend's provider list, which needs one request for each provider.
	providerStatesTimeout = 10 * time.Second
	providerStatesAtOnce  = 8
)

// statesClient lists publishers by state at the indexer or assigner that --admin names.
type statesClient struct{ server *fetch.Server }

func newStatesClient(baseURL string, hc *http.Client, token string) (statesClient, error) {
	server, err := fetch.At(baseURL, hc, token)
	if err == nil {
		server.Refused, server.Silent = admin.ReadError, admin.ErrUnavailable
	}
	return statesClient{server}, err
}

func (s statesClient) list(ctx context.Context, filter string, only peer.ID) (entries []statelist.Entry, err error) {
	query := url.Values{"state": {filter}, "publisher": {only.String()}}
	_, err = s.server.Do(ctx, fetch.Ask{Path: statelist.Path, Query: query, Limit: maxStatesBytes}, &entries)
	return entries, err
}

// runStates prints the publishers in the state that --state names.
func runStates(c *cli.Context, client statesClient) error {
	filter := c.String(flagState)
	if err := statelist.CheckFilter(filter); err != nil {
		return misused("--%s: %w", flagState, err)
	}
	entries, err := client.list(c.Context, filter, "")
	if err != nil {
		return err
	}
	return show(c, entries, func(s screen.Layout) string {
		var rows [][]any
		counts := make(map[judge.State]int)
		for _, e := range entries {
			j := e.Standing
			counts[j.State]++
			why := ""
			if j.State != judge.Indexed || j.Finds != judge.All {
				why = j.Sentence()
			}
			if j.Cause != "" {
				why = strings.TrimSpace(why + " Last error: " + s.Cause(j.Cause))
			}
			rows = append(rows,
				[]any{e.ID, api.PlainText(string(j.State), maxStateShown), api.PlainText(j.Finds, maxStateShown), api.PlainText(why, 0)})
		}
		return strings.TrimSuffix(text.Count(len(entries), "publisher")+": "+judge.Count(counts), ": ") + "\n" +
			s.Table([]string{"publisher", "state", "clients find", screen.Below + "why"}, rows)
	})
}

// listedFinder answers a provider request with a record from the provider list.
type listedFinder struct {
	find.Finder
	info *find.ProviderInfo
}

func (f listedFinder) Provider(context.Context, peer.ID) (*find.ProviderInfo, error) {
	return f.info, nil
}

// providerStates returns the state that the provider page shows for each provider, keyed by peer ID. A provider's record
// alone does not show rejections, gaps or the policy.
func providerStates(c *cli.Context, frontend *find.Client, providers []find.ProviderInfo) map[string]judge.State {
	ctx, cancel := context.WithTimeout(c.Context, providerStatesTimeout)
	defer cancel()
	source := adstatus.NewClient(c.String(flagFind), askingClient(c))
	found, _ := fetch.All(providers, providerStatesAtOnce, func(p find.ProviderInfo) (judge.State, error) {
		report, _ := adstatus.Explain(ctx, listedFinder{frontend, &p}, source, p.AddrInfo.ID.String())
		if ctx.Err() != nil {
			return judge.Unknown, nil
		}
		return judge.State(report.State), nil
	})
	all := make(map[string]judge.State, len(providers))
	for n, p := range providers {
		all[p.AddrInfo.ID.String()] = found[n]
	}
	return all
}
