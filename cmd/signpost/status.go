package main

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/cmd/signpost/internal/failure"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/features/adstatus"
	"github.com/signpost-index/signpost/internal/features/statelist"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

func statusCommand() *cli.Command {
	return &cli.Command{
		Name:      "status",
		Usage:     "show what a pool or an indexer has indexed, and what is pending",
		ArgsUsage: "[PEERID|CID]",
		Description: "For operators and storage providers. Example:\n" +
			"  signpost status 12D3KooW...\n" +
			"  signpost status\n" +
			"  signpost status --admin http://INDEXER:3002\n" +
			"  signpost status --admin http://INDEXER:3002 --publisher 12D3KooW... --watch\n\n" +
			"The first command describes the state of a provider in the pool; given a CID, it describes that\n" +
			"advertisement or content. The second lists the providers that a frontend knows. The third lists\n" +
			"the publishers of one indexer; add --find for the providers too. The last shows what is left to\n" +
			"do for one publisher, and what went wrong. With --data instead of --admin, it asks the\n" +
			"publisher's owners.\n\n" +
			"With --state, it lists the publishers of an indexer or of a whole pool by what clients find:\n" +
			"  signpost status --admin http://ASSIGNER:3004 --state excluded",
		Flags: []cli.Flag{
			stringFlag(flagFind, defaultFindURL, "`URL` of the frontend or indexer whose providers to list"),
			stringFlag(flagAdmin, "", "admin `URL` of the indexer whose state and publishers to list"),
			stringFlag(flagAdminToken, "", "`FILE` with the token for the admin API"),
			stringFlag(flagPublisher, "", "`PEERID` of the only publisher or provider to show"),
			stringFlag(flagState, "", "list the publishers in this `STATE` at the indexer or assigner in --admin: "+statelist.Filters()),
			boolFlag(flagWatch, "with --admin: print every change until you stop the command"),
			wideFlag(),
		},
		Action: runStatus,
	}
}

// statusReport is what status prints with --json.
type statusReport struct {
	Node       *admin.Status       `json:",omitempty"`
	Following  []admin.Followed    `json:",omitempty"`
	Assigned   []admin.Assignment  `json:",omitempty"`
	Publishers []admin.Publisher   `json:",omitzero"` // from the indexer; nil if not requested
	Providers  []find.ProviderInfo `json:",omitzero"` // nil if not requested
	Stats      *find.Stats         `json:",omitempty"`
	Missing    []string            `json:",omitempty"`
	// ProviderStates has the state of each provider, by peer ID. Standings counts the indexer's publishers by state.
	ProviderStates map[string]judge.State `json:",omitempty"`
	Standings      map[judge.State]int    `json:",omitempty"`
	// Progress has an entry for each owner of the publisher in --publisher, if the command has only --data.
	Progress []indexerProgress `json:",omitempty"`

	size string // see describeSize
}

func runStatus(c *cli.Context) error {
	if c.String(flagState) != "" {
		if c.String(flagAdmin) == "" || c.Args().Present() || c.Bool(flagWatch) || c.String(flagPublisher) != "" {
			return misused("--%s needs --%s or --%s, and cannot be combined with an argument, --%s or --%s",
				flagState, flagAdmin, flagData, flagWatch, flagPublisher)
		}
		return clientAction("indexer or assigner", newStatesClient, runStates)(c)
	}
	if c.Args().Len() == 1 && c.String(flagAdmin) == "" {
		return runExplain(c, c.Args().First())
	}
	if err := noArgs(c); err != nil {
		return err
	}
	if c.Bool(flagWatch) && c.String(flagAdmin) == "" {
		return misused("--%s needs --%s or --%s", flagWatch, flagAdmin, flagData)
	}
	from, err := openStatus(c)
	if err != nil {
		return err
	}
	if c.String(flagPublisher) != "" && unnamedMember(c) != nil {
		return runPublisherInPool(c, from)
	}
	if c.String(flagPublisher) != "" {
		if from.only, err = peerOf(c.String(flagPublisher), from.peers(c)); err != nil {
			return misused("--%s %w", flagPublisher, err)
		}
	}
	if from.only != "" && from.node != nil {
		return runProgress(c, from)
	}
	var shown statusReport // the last report, without time-dependent fields
	return showOrWatch(c, func() error {
		report, err := from.collect(c)
		if err != nil {
			return err
		}
		if reflect.DeepEqual(report.timeless(), shown) {
			return nil
		}
		shown = report.timeless()
		return showStatus(c, report)
	})
}

func showStatus(c *cli.Context, report statusReport) error {
	if len(report.Missing) > 0 {
		fmt.Fprintf(c.App.ErrWriter, "the list may be incomplete: no answer from %s\n", api.PlainText(fmt.Sprint(report.Missing), 0))
	}
	return show(c, report, func(s screen.Layout) string { return statusText(s, report) })
}

// runPublisherInPool prints the providers of the peer in --publisher, and its progress at each of its owners.
func runPublisherInPool(c *cli.Context, from statusSource) error {
	if from.node != nil {
		return runProgress(c, from)
	}
	// The frontend can list the providers even if no assigner responds, or the peer is not a publisher.
	id, progress, progressErr := progressAtOwners(c, c.String(flagPublisher))
	if id == "" {
		var err error
		if id, err = peerOf(c.String(flagPublisher), from.peers(c)); err != nil {
			return progressErr
		}
	}
	from.only = id
	report, err := from.collect(c)
	if err != nil {
		return err
	}
	if progressErr != nil {
		fmt.Fprintf(c.App.ErrWriter, "no progress to show: %s\n", failure.Text(progressErr))
	}
	report.Progress = progress
	if err := showStatus(c, report); err != nil || c.Bool(flagJSON) {
		return err
	}
	for _, p := range progress {
		if err := printProgress(c, p); err != nil {
			return err
		}
	}
	return nil
}

// showOrWatch calls the given function once. With --watch, it calls the function repeatedly.
func showOrWatch(c *cli.Context, show func() error) error {
	watch := c.Bool(flagWatch)
	err := pollUntil(c.Context, watchPollInterval, func() (bool, error) { return !watch, show() })
	if watch && c.Context.Err() != nil {
		return nil
	}
	return err
}

func (r statusReport) timeless() statusReport {
	if r.Node != nil {
		node := *r.Node
		node.Usage = 0
		r.Node = &node
	}
	r.Following = slices.Clone(r.Following)
	for n := range r.Following {
		f := &r.Following[n]
		f.LastRead = time.Time{}
		f.LagSeconds = 0
		f.AdsPerSecond = 0
		if f.InitialSync != nil {
			f.InitialSync = &admin.InitialSync{Done: f.InitialSync.Done, FinishedAds: f.InitialSync.FinishedAds}
		}
	}
	r.Publishers = slices.Clone(r.Publishers)
	for n := range r.Publishers {
		p := &r.Publishers[n]
		p.Lag, p.Silent, p.NextPoll = 0, 0, time.Time{}
	}
	return r
}

// statusSource holds the clients that status queries.
type statusSource struct {
	find   *find.Client  // nil if no frontend is queried
	node   *admin.Client // nil if no indexer is queried
	states statesClient  // set together with node
	only   peer.ID       // the only provider or publisher to show; empty for all
}

func openStatus(c *cli.Context) (from statusSource, err error) {
	if c.String(flagAdmin) != "" {
		if from.states, err = adminClient(c, newStatesClient); err != nil {
			return from, err
		}
		if from.node, err = adminClient(c, admin.NewClient); err != nil {
			return from, err
		}
	}
	if from.node == nil || c.IsSet(flagFind) {
		if from.find, err = find.NewClient(c.String(flagFind), askingClient(c)); err != nil {
			return from, misused("--%s: %w", flagFind, err)
		}
	}
	return from, nil
}

// collect queries the daemons. It tolerates a storetheindex indexer, which cannot list its publishers.
func (s statusSource) collect(c *cli.Context) (r statusReport, err error) {
	if s.find != nil {
		var partial *find.PartialError
		infos, err := s.find.Providers(c.Context)
		if errors.As(err, &partial) {
			r.Missing = partial.Missing
		} else if err != nil {
			return r, explainLookupError(c, err)
		}
		r.Providers = slices.DeleteFunc(append([]find.ProviderInfo{}, infos...), func(p find.ProviderInfo) bool {
			return s.only != "" && p.AddrInfo.ID != s.only && (p.Publisher == nil || p.Publisher.ID != s.only)
		})
		r.ProviderStates = providerStates(c, s.find, r.Providers)
		if st, err := s.find.Stats(c.Context); err == nil {
			r.Stats = &st
			r.size = describeSize(c, st)
		}
	}
	if s.node == nil {
		return r, nil
	}
	st, err := s.node.Status(c.Context)
	if err != nil {
		return r, explainAdminError(c, "indexer", err)
	}
	r.Node = &st
	if node, err := s.node.Node(c.Context); err == nil { // storetheindex does not have this route
		r.Following = node.Following
	}
	entries, _ := s.states.list(c.Context, statelist.All, "") // storetheindex does not have this route
	r.Standings = make(map[judge.State]int)
	for _, e := range entries {
		r.Standings[e.Standing.State]++
	}
	if r.Assigned, err = s.node.Assigned(c.Context); err != nil && !errors.Is(err, admin.ErrNotAssigner) {
		return r, err
	}
	if r.Publishers, err = s.node.Publishers(c.Context); errors.Is(err, admin.ErrNotFound) {
		err = nil
	}
	return r, err
}

// peers returns a function that lists the peer IDs that an abbreviated ID may stand for.
func (s statusSource) peers(c *cli.Context) func() ([]peer.ID, error) {
	if s.node != nil {
		return nodePeers(c.Context, s.node)
	}
	return func() ([]peer.ID, error) {
		infos, err := s.find.Providers(c.Context)
		if err != nil && !errors.As(err, new(*find.PartialError)) {
			return nil, explainLookupError(c, err)
		}
		return peersIn(nil, infos)
	}
}

func statusText(s screen.Layout, r statusReport) (all string) {
	if r.Node != nil {
		state := "active"
		if r.Node.Frozen {
			state = "frozen"
		}
		all = fmt.Sprintf("indexer %s: %s, usage %.1f %%, %s assigned\n", r.Node.ID, state, r.Node.Usage,
			text.Count(len(r.Assigned), "publisher"))
	}
	if r.Publishers != nil {
		all += publisherTable(s, r.Publishers, time.Now())
	}
	if len(r.Standings) > 1 || len(r.Standings) == 1 && r.Standings[judge.Indexed] == 0 {
		all += fmt.Sprintf("content: %s; --%s %s lists them\n", judge.Count(r.Standings), flagState, statelist.All)
	}
	all += followingText(s, r.Following)
	all += r.size
	if r.Providers != nil {
		all += providerTable(s, r.Providers, r.ProviderStates)
	}
	return all
}

func providerTable(s screen.Layout, all []find.ProviderInfo, stateOf map[string]judge.State) string {
	var rows [][]any
	for _, p := range all {
		publisher, last := "", ""
		if p.Publisher != nil && p.Publisher.ID != p.AddrInfo.ID {
			publisher = p.Publisher.ID.String()
		}
		if p.LastAdvertisement.Defined() {
			last = p.LastAdvertisement.String()
		}
		state := strings.ToLower(stateOf[p.AddrInfo.ID.String()].Word())
		if p.Inactive {
			state = "inactive"
		}
		rows = append(rows,
			[]any{p.AddrInfo.ID, publisher, last, ago(p.LastAdvertisementTime, time.Now()), p.Lag, state, s.Cause(p.LastError)})
	}
	return s.Table([]string{"provider", "publisher", screen.WideOnly + "last advertisement", "age", "lag",
		"state", screen.Below + "last error"}, rows)
}

// maxStateShown is the length to which state names are truncated. It exceeds the length of every valid state.
const maxStateShown = 20

// publisherTable formats a summary line and a table of an indexer's publishers, in the given order.
func publisherTable(s screen.Layout, all []admin.Publisher, now time.Time) string {
	var rows [][]any
	for _, p := range all {
		rows = append(rows, []any{
			p.ID, publisherState(p), ago(p.LastContact, now), p.LastAd, ago(p.MarkTime, now),
			humanize.Comma(int64(p.Pending)), p.Lag, lastError(s, p, now),
		})
	}
	head := []string{"publisher", "state", "heard from", screen.WideOnly + "last ad", screen.WideOnly + "last done",
		"pending", "lag", screen.Below + "last error"}
	counts := text.Tally(slices.SortedFunc(slices.Values(all),
		func(a, b admin.Publisher) int { return cmp.Compare(publisherState(a), publisherState(b)) }), publisherState)
	return strings.TrimSuffix(text.Count(len(all), "publisher")+": "+counts, ": ") + "\n" + s.Table(head, rows)
}

// publisherState returns the publisher's state as the indexer reports it. It adds a note if the indexer does not sync
// the publisher, because the policy blocks the publisher or the publisher is not assigned.
func publisherState(p admin.Publisher) string {
	state := api.PlainText(p.State, maxStateShown)
	if !p.Allowed {
		state += " (not followed)"
	}
	return state
}

func lastError(s screen.Layout, p admin.Publisher, now time.Time) string {
	if p.LastError == "" {
		return ""
	}
	return fmt.Sprintf("%s: %s", ago(p.LastErrorTime, now), s.Cause(p.LastError))
}

// runExplain prints an explanation of what the pool knows about a provider, an advertisement or content.
func runExplain(c *cli.Context, query string) error {
	hc := askingClient(c)
	frontend, err := find.NewClient(c.String(flagFind), hc)
	if err != nil {
		return misused("--%s: %w", flagFind, err)
	}
	if err := frontend.Identify(c.Context); err != nil {
		return explainLookupError(c, err)
	}
	server, err := fetch.At(c.String(flagFind), hc, "")
	if err != nil {
		return misused("--%s: %w", flagFind, err)
	}
	finder := withPeerRouting{Finder: frontend, Selector: find.SourceOf(frontend), server: server}
	r, status := adstatus.Explain(c.Context, finder, adstatus.NewClient(c.String(flagFind), hc), query)
	if c.Bool(flagJSON) || status != http.StatusBadRequest {
		if err := show(c, r, func(screen.Layout) string { return explanation(r) }); err != nil {
			return err
		}
	}
	switch status {
	case http.StatusOK:
		return nil
	case http.StatusBadRequest:
		return misused("%s", r.Problem)
	}
	return errors.New(cmp.Or(map[int]string{http.StatusServiceUnavailable: "inconclusive",
		http.StatusGone: "taken down"}[status], "not found"))
}

func explanation(r adstatus.Report) string {
	var t screen.Text
	for _, l := range r.Lines {
		t.Line("%s", l)
	}
	if r.Partial != "" {
		t.Line("%s", r.Partial)
	}
	for _, f := range r.Facts {
		t.Line("%s: %s", f.Name, f.Value)
	}
	for _, l := range r.Lists {
		t.Line("%s:", l.Title)
		for _, item := range l.Items {
			t.Line("  %s", item)
		}
	}
	return t.String()
}
