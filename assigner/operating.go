package assigner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/charts"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/delivery"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/monitor"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/assigner/internal/roster"
	"github.com/signpost-index/signpost/internal/cluster/members"
	"github.com/signpost-index/signpost/internal/features/follow"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// Operating configures the operator API and the files in which the assigner stores its state. The zero value disables
// both.
type Operating struct {
	// Admin is the listener for the operator API. Run closes it. Access controls which requests the API accepts.
	Admin  net.Listener
	Access admin.Access
	// PoolFile lists members in addition to Config.Members. Open reads it, and Run applies later changes.
	PoolFile string
	// Directory is the source of Config.Members and of the calls to SetPool. It is nil if the pool has none. With a
	// Directory, the assigner runs even if its files are damaged or cannot be written.
	Directory Directory
	// Resolver is the DNS server (host:port) for the names in the pool. If it is empty, the system's resolver is used.
	Resolver string
	// IntentsFile is the file that stores the operator settings. Tasks and the charts of the pool page are stored in
	// files in the same directory. If IntentsFile is empty, the assigner keeps all of this data in memory instead.
	IntentsFile string
	// EventsFile, if not empty, receives one line of JSON per event.
	EventsFile string
	// SecondApproval makes drains, removals, policy changes and upgrades wait until another operator confirms them. It
	// requires two named operators in Access.Callers.
	SecondApproval bool
}

// Directory is a list of a pool's machines that the pool can change, unlike a pool file.
type Directory interface {
	// Remove deletes the machine whose indexer an operator has removed, and then calls SetPool.
	Remove(adminURL string) error
	// RunsAssigner reports whether a machine is meant to run an assigner. The others are not reported as down.
	RunsAssigner(id peer.ID) bool
}

// openFiles opens the persistent state, except for the announce journal.
func (a *Assigner) openFiles() (err error) {
	cfg := a.cfg.Operating
	a.intents, err = intents.OpenConfig(intents.Config{
		File: cfg.IntentsFile, Standby: a.cfg.Announces.StandbyFor != "", ReadToken: a.cfg.ReadToken, CheckMember: checkMember,
		Replicated: cfg.Directory != nil, Logger: a.cfg.Logger,
	})
	if err != nil {
		return err
	}
	a.charts = charts.Open(cfg.IntentsFile, a.cfg.Logger)
	dropped := promauto.With(a.cfg.Registerer).NewCounter(prometheus.CounterOpts{
		Namespace: "signpost", Subsystem: "assigner", Name: "events_dropped_total",
		Help: "Events that the assigner could not write to the --events file. If it grows, check the disk of that file.",
	})
	a.events, err = events.Open(cfg.EventsFile, cfg.stateFile(".states"), dropped, a.cfg.Logger)
	if err != nil && cfg.Directory != nil {
		a.cfg.Logger.Warn("starting without earlier events", "err", err)
		return nil
	}
	return err
}

// checkMember returns an error if a member's entry in the pool file format has invalid URLs.
func checkMember(l admin.PoolLine) error {
	if l.Name() != "" {
		return nil
	}
	return roster.Validate([]admin.PoolMember{l.PoolMember})
}

// stateFile returns the path of the intents file with a suffix appended, or "" if there is no intents file.
func (o Operating) stateFile(suffix string) string {
	if o.IntentsFile == "" {
		return ""
	}
	return o.IntentsFile + suffix
}

// openOperating opens the operator API's state and the roster, which sets the pool's members. It waits for up to five
// seconds to resolve DNS names.
func (a *Assigner) openOperating() error {
	cfg := a.cfg.Operating
	ask, err := members.NewResolver(cfg.Resolver, a.cfg.host.Network())
	if err != nil {
		return err
	}
	var unlist func(adminURL string) error
	if cfg.Directory != nil {
		unlist = cfg.Directory.Remove
	}
	a.controller, err = control.Open(control.Config{
		Followed: func(id peer.ID) judge.Admission { return a.follower.Admission(id) },
		Pool:     a.pool, Requests: a.intents, Events: a.events, Active: a.active, Shared: a.hasOtherAssigner,
		TasksFile: cfg.stateFile(".tasks"), PoolFile: cfg.PoolFile, ReadToken: a.cfg.ReadToken, Unlist: unlist, ID: a.id,
		Setup: a.cfg.host.Advice, AdvertiseURL: a.cfg.AdvertiseURL,
		Settings: a.cfg.settings(), PoolSettings: a.cfg.host.PoolSettings, Frontends: &a.frontends,
		SecondApproval: cfg.SecondApproval, WantedReplicas: a.cfg.host.WantedReplicas,
		PollInterval: a.cfg.PollInterval, CallTimeout: a.cfg.CallTimeout, Healthy: a.links.healthy, Logger: a.cfg.Logger,
	})
	if err != nil {
		return err
	}
	a.controller.Roster, err = roster.Open(context.Background(), roster.Config{
		File: cfg.PoolFile, Ask: ask, Requests: a.intents, Apply: a.apply,
		Known: func(adminURL string) (id peer.ID, waited bool) {
			m, _ := a.pool.Registry.Find(adminURL, "")
			return m.ID(), m.Awaited
		},
		Left: func(adminURL string) bool {
			m, _ := a.pool.Registry.Find(adminURL, "")
			// A drained indexer may leave the pool even before the assigner has told it to delete its content. A lost
			// indexer may leave too, because the pool keeps a placeholder for it until other indexers have its content.
			released := m.Publishers() == 0 || m.State == pool.StateLost ||
				a.intents.Current().Drained(m.ID()) && a.controller.Removable(m) == nil
			if m.ID() == "" || !released {
				return false
			}
			// End the member's drain. The error is ignored, because this also fails if the member was not draining.
			_ = a.intents.Change(func(in *intents.Requests) error { return in.Undrain(m.ID()) })
			return true
		},
		NoteFile: a.noteRoster(control.EventPoolFile), NoteName: a.noteRoster(pool.EventMember),
		Failures: promauto.With(a.cfg.Registerer).NewCounter(prometheus.CounterOpts{
			Namespace: "signpost", Subsystem: "assigner", Name: "dns_failures_total",
			Help: "Failed DNS lookups of names in the pool. If it grows, check the names and --resolver.",
		}),
		Logger: a.cfg.Logger,
	}, linesOf(a.cfg.Members))
	return err
}

// settings returns the assigner's settings that apply to the whole pool, by the names of their flags.
func (c Config) settings() map[string]string {
	settings := map[string]string{
		"grace":           c.Grace.String(),
		"rebalance-moves": strconv.Itoa(max(c.Moves, 0)),
		"allow-private":   strconv.FormatBool(c.AllowPrivate),
	}
	if len(c.Follow) > 0 {
		settings["follow"] = strings.Join(follow.PublicURLs(c.Follow), ",")
		settings["follow-interval"] = cmp.Or(c.FollowInterval, follow.DefaultInterval).String()
	}
	if len(c.FollowOnly) > 0 {
		settings["follow-only"] = intents.PeerList(c.FollowOnly)
	}
	return settings
}

// active reports whether this assigner is active, as opposed to a passive standby.
func (a *Assigner) active() bool { return a.standby.Active() }

// noteRoster returns a function that records the roster's messages as events of the given kind.
func (a *Assigner) noteRoster(kind string) func(text string, err error) {
	return func(text string, err error) {
		e := events.Event{Kind: kind, Text: text}
		if err != nil {
			e.Error = err.Error()
		}
		a.events.Add(e)
	}
}

func linesOf(members []admin.PoolMember) (lines []admin.PoolLine) {
	for _, m := range members {
		lines = append(lines, admin.PoolLine{PoolMember: m})
	}
	return lines
}

// operate starts the goroutines for the roster, tasks, charts, events and the admin listener.
func (a *Assigner) operate(start func(what string, run func(context.Context) error)) {
	start("pool", a.controller.Roster.Run)
	start("operators", a.controller.Run)
	start("charts", func(ctx context.Context) error { return a.charts.Run(ctx, a.monitor.Samples) })
	start("intents", a.intents.Run)
	start("events", a.events.Run)
	if ln := a.cfg.Operating.Admin; ln != nil {
		start("serve admin", func(ctx context.Context) error { return api.Serve(ctx, ln, a.operatorHandler(), a.cfg.Logger) })
	}
}

// Reload rereads the pool file and the tokens, even if the file is unchanged. After an error, the pool is unchanged.
func (a *Assigner) Reload() error {
	if err := a.controller.Roster.Reload(); err != nil || len(a.intents.Current().Added) == 0 {
		return err
	}
	// Call Change without modifying any setting. This makes the store recompute the MAC of each added member whose
	// token has changed.
	return a.intents.Change(func(*intents.Requests) error { return nil })
}

// AnnounceConfig configures how announces are stored and forwarded. With the zero value, they are kept in memory and
// forwarded only to indexers.
type AnnounceConfig struct {
	// Journal is the directory in which announces are stored until an owner has accepted them. The directory is created
	// if it does not exist. If Journal is empty, announces are kept in memory, and an announce request succeeds only
	// once an owner has accepted the announce.
	Journal string
	// ForwardGossip republishes HTTP announces on gossip.
	ForwardGossip bool
	// ForwardURLs lists the base URLs of additional receivers for every announce.
	ForwardURLs []string
	// StandbyFor, if not empty, makes this assigner a standby for the assigner at that base URL. It stays passive while
	// that assigner is healthy.
	StandbyFor string
}

func (c AnnounceConfig) validate(gossip bool) error {
	if c.ForwardGossip && !gossip {
		return errors.New("assigner: cannot republish announces on gossip, because gossip is disabled")
	}
	seen := make(map[string]bool)
	for _, u := range c.ForwardURLs {
		if _, err := api.ParseBaseURL(u); err != nil {
			return fmt.Errorf("assigner: forward announces: %w", err)
		}
		if seen[u] {
			return fmt.Errorf("assigner: forward announces: %s is given twice", u)
		}
		seen[u] = true
	}
	if c.StandbyFor != "" {
		if _, err := api.ParseBaseURL(c.StandbyFor); err != nil {
			return fmt.Errorf("assigner: URL of the primary: %w", err)
		}
	}
	return nil
}

// openAnnounces creates the announce table and, if configured, the standby.
func (a *Assigner) openAnnounces() (err error) {
	cfg := a.cfg.Announces
	if cfg.StandbyFor != "" {
		a.standby = delivery.NewStandby(delivery.StandbyConfig{
			Primary: cfg.StandbyFor, Healthy: a.checkPrimary, Changed: a.pool.Restarted, Metrics: a.announceMetrics, Logger: a.cfg.Logger,
		})
	}
	journal := a.links.journal
	journal.Dir = cfg.Journal
	journal.Optional = a.cfg.Operating.Directory != nil
	a.announces, err = delivery.Open(delivery.Config{
		Pool: a.pool.Router,
		Having: func(publisher peer.ID) (all []delivery.Indexer) {
			for _, m := range a.pool.Router.Having(publisher) {
				all = append(all, m)
			}
			return all
		},
		Standby: a.standby, Gossip: a.cfg.Gossip, Republish: cfg.ForwardGossip, ForwardURLs: cfg.ForwardURLs,
		Heard:         func(an message.Announce) { a.follower.NoteAnnounce(an) },
		Allowed:       func(publisher peer.ID) bool { return !a.intents.Policy().Denies(publisher) },
		IngestStopped: func() bool { return monitor.StoresNothing(a.pool.Registry.Members(time.Now())) },
		Journal:       journal, CallTimeout: a.cfg.CallTimeout,
		Links:  delivery.Links{Send: a.links.send, Forward: a.links.forward, Probe: a.links.probe},
		Logger: a.cfg.Logger, Metrics: a.announceMetrics,
	})
	return err
}
