package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// DefaultInterval is the default time between two reads of a provider list.
const DefaultInterval = time.Minute

// Site is the local indexer or pool that is kept up to date with other indexes. Its methods must be safe for concurrent
// use.
type Site interface {
	// Active reports whether the local indexer or pool should currently track other indexes. It returns false for a
	// passive standby assigner.
	Active() bool
	// Allows reports whether the local policy accepts a provider's advertisements from a publisher, or would with a relay (relay.go).
	Allows(publisher, provider peer.ID) bool
	// Progress returns a function that reports the local progress with a publisher. The function may use a snapshot,
	// because the caller uses it for only one pass over the publishers.
	Progress() func(publisher peer.ID) Progress
	// Announce tells the local indexer or pool to sync a publisher, which has just served the announced head at the
	// announced address.
	Announce(ctx context.Context, a message.Announce) error
}

// selectiveSite is a Site that allows only the listed publishers and providers.
type selectiveSite struct {
	Site
	only []peer.ID
}

func (s selectiveSite) Allows(publisher, provider peer.ID) bool {
	return (slices.Contains(s.only, publisher) || slices.Contains(s.only, provider)) && s.Site.Allows(publisher, provider)
}

// Progress is the progress of the local indexer or pool with one publisher's chain. The zero value describes an unknown
// publisher.
type Progress struct {
	Mark cid.Cid // the checkpoint: this ad and all older ones are done
	// Passed reports whether an advertisement is older than Mark. It is nil if the local index cannot tell.
	Passed  func(ad cid.Cid) bool
	Addr    string        // where the local index last reached the publisher
	Done    uint64        // number of advertisements that are done
	Pending int           // number of advertisements that are known but not done
	Walking bool          // part of the chain has not been read yet
	Lag     time.Duration // how long advertisements have been pending
	Error   string        // why the last sync failed
	// Readings and Unreported are the arguments of judge.Publisher.
	Readings   []judge.Reading
	Unreported int
}

// has reports whether the local index has applied an advertisement and all older ones.
func (p Progress) has(ad cid.Cid) bool {
	return ad.Defined() && (ad == p.Mark || p.Passed != nil && p.Passed(ad))
}

// busy reports whether the local index has unfinished work for the publisher.
func (p Progress) busy() bool { return p.Pending > 0 || p.Walking }

// skipped returns the number of advertisements that Done includes although no owner has their content, because of a freeze.
func (p Progress) skipped() int {
	var counts []int
	for i := range p.Readings {
		if r := &p.Readings[i]; r.Role == admin.RoleOwner {
			counts = append(counts, max(r.LeftOut, 0))
		}
	}
	if len(counts) == 0 {
		return 0
	}
	return slices.Min(counts)
}

// HeadFunc fetches and verifies a publisher's signed head. It also returns the address that served the head.
type HeadFunc func(ctx context.Context, publisher peer.AddrInfo) (cid.Cid, multiaddr.Multiaddr, error)

// HeadsFrom returns a HeadFunc that fetches heads through the given client, so the client's address checks apply.
func HeadsFrom(client *ipnihttp.Client) HeadFunc {
	return func(ctx context.Context, info peer.AddrInfo) (cid.Cid, multiaddr.Multiaddr, error) {
		publisher, err := client.Publisher(info)
		if err != nil {
			return cid.Undef, nil, err
		}
		head, err := publisher.Head(ctx)
		if err != nil {
			return cid.Undef, nil, err
		}
		return head.Head, publisher.Addr(), nil
	}
}

// Config configures a Follower.
type Config struct {
	URLs       []string      // base URLs of the find APIs to follow
	Interval   time.Duration // 0 means DefaultInterval
	Only       []peer.ID     // if not empty, only these publishers, and those of these providers, are followed
	Site       Site
	Enforcer   Enforcer // required if Only is not empty; without it, no relay is admitted
	KeepsShare bool     // the site keeps space for its own publishers (own.go); it requires Enforcer
	Head       HeadFunc
	Frozen     func() bool           // reports whether the site has stopped ingesting; may be nil
	Logger     *slog.Logger          // may be nil
	Registerer prometheus.Registerer // may be nil
}

// Validate returns an error if urls or interval cannot be used in a Config.
func Validate(urls []string, interval time.Duration) error {
	if interval < 0 {
		return errors.New("the interval is negative")
	}
	_, err := parseURLs(urls)
	return err
}

// ParseURL parses the base URL of an index. It also accepts the URL of the index's provider list.
func ParseURL(text string) (*url.URL, error) {
	base, err := api.ParseBaseURL(text)
	if err != nil {
		return nil, err
	}
	base.Path = strings.TrimSuffix(strings.TrimRight(base.Path, "/"), providersPath)
	return base, nil
}

// parseURLs calls ParseURL for each URL, and rejects duplicates.
func parseURLs(urls []string) (bases []*url.URL, err error) {
	for _, u := range urls {
		base, err := ParseURL(u)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(bases, func(b *url.URL) bool { return b.Redacted() == base.Redacted() }) {
			return nil, fmt.Errorf("%s is given twice", base.Redacted())
		}
		bases = append(bases, base)
	}
	return bases, nil
}

// PublicURLs returns the base URLs of the given indexes without credentials, queries and fragments, so that anyone may
// see them. It returns nil if Validate rejects urls.
func PublicURLs(urls []string) []string {
	bases, _ := parseURLs(urls)
	var public []string
	for _, base := range bases {
		u := url.URL{Scheme: base.Scheme, Host: base.Host, Path: base.Path}
		public = append(public, u.String())
	}
	return public
}

// Follower keeps the local indexer or pool up to date with any number of other indexes, and tracks each index
// independently. It is safe for concurrent use.
type Follower struct {
	site     Site
	selector *selector
	sources  []*source
	trackers []*tracker // trackers[i] belongs to sources[i]
}

// New returns a Follower. It makes no requests until Run is called.
func New(cfg Config) (*Follower, error) {
	bases, err := parseURLs(cfg.URLs)
	if err != nil {
		return nil, fmt.Errorf("follow: %w", err)
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if len(cfg.Only) > 0 {
		cfg.Site = selectiveSite{cfg.Site, cfg.Only}
	}
	f := &Follower{site: cfg.Site, selector: newSelector(cfg)}
	m := newFollowMetrics(cfg.Registerer)
	for _, base := range bases {
		f.sources = append(f.sources, newSource(base, cmp.Or(cfg.Interval, DefaultInterval)))
		f.trackers = append(f.trackers, newTracker(base.Redacted(), cfg, f.selector, m))
	}
	return f, nil
}

// Run tracks the configured indexes until ctx is canceled. It returns nil after all of its goroutines have exited.
func (f *Follower) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	for n, t := range f.trackers {
		updates := make(chan update)
		wg.Go(func() { f.sources[n].run(ctx, f.site.Active, updates) })
		wg.Go(func() { t.run(ctx, updates) })
	}
	if f.selector.enforcer != nil {
		wg.Go(func() { f.runSelector(ctx) })
	}
	wg.Wait()
	return nil
}

// Status returns the state of each followed index, in the order of Config.URLs. It returns nil while Site.Active
// returns false.
func (f *Follower) Status() (all []admin.Followed) {
	if len(f.trackers) == 0 || !f.site.Active() {
		return nil
	}
	for _, t := range f.trackers {
		s := *t.status.Load()
		s.Lacking = f.lacks(&s)
		all = append(all, s)
	}
	if len(f.selector.only) > 0 {
		all[0].Selection = f.selector.status.Load()
	}
	return all
}
