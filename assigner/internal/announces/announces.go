// Package announces takes announces, keeps the newest of each publisher, and sends it to every
// receiver that has not got it yet.
//
//	HTTP ────▶ Accept ───┐                                 ┌─ one queue each ─▶ indexers that have the publisher
//	gossip ──▶ receive ──┴▶ table: newest of each publisher┼─────────────────▶ gossip
//	                           │ until an owner has it     └─────────────────▶ URLs outside the pool
//	                           ▼
//	                        journal
//
// The sender of an announce gets success when an owner has taken the announce, or when it is
// on disk in the journal. Announces are unsigned, so this package does not believe them: the
// indexers verify what they fetch.
package announces

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api"
)

// takeTimeout is how long the assigner tries to make an announce safe. Senders wait a minute
// for the answer.
const takeTimeout = 4 * time.Second

// Config says what a Table works with.
type Config struct {
	Pool Pool
	// Having returns the indexers that have the publisher.
	Having func(publisher peer.ID) []Indexer
	// Allowed returns false if the operator denies the publisher.
	Allowed     func(publisher peer.ID) bool
	Standby     *Standby
	Gossip      *gossip.Node // nil: announces come by HTTP only
	Republish   bool         // on gossip what came by HTTP
	ForwardURLs []string     // receivers outside the pool
	Journal     JournalConfig
	CallTimeout time.Duration
	Links       Links
	Logger      *slog.Logger
	Metrics     *Metrics
}

// Links are the ways to other machines, which tests replace.
type Links struct {
	Send    func(ctx context.Context, url string, an message.Announce) error     // to an assigner or indexer
	Forward func(ctx context.Context, baseURL string, an message.Announce) error // outside the pool
	Probe   func(ctx context.Context, url string, an message.Announce) ([]byte, error)
}

// Pool is what a Table asks of the pool. It calls none of the methods while it holds its lock.
type Pool interface {
	// Want has the pool look for an owner of a publisher that no indexer has.
	Want()
	// OwnerURL returns the ingest URL of an owner, preferably of one that is up.
	OwnerURL(publisher peer.ID) (url string, up bool)
	// Unfetched returns the publishers that some owner has fetched nothing of, with their last known
	// address or nil.
	Unfetched() map[peer.ID]multiaddr.Multiaddr
}

// Indexer is a member of the pool.
type Indexer interface {
	// Announce sends an announce. It returns true if the indexer has taken the announce and
	// owns the publisher. The error is [pool.ErrNotHere] if the indexer no longer has the publisher.
	Announce(ctx context.Context, an message.Announce) (owner bool, err error)
	// Owned returns the publishers that the indexer owns, and false until it was read.
	Owned() (publishers []peer.ID, read bool)
	// Stuck returns the publishers of which the indexer could not fetch something, and will not
	// try again by itself.
	Stuck() []peer.ID
	// Poll has the indexer ask a publisher for its head, at addr or where it was last. It does
	// nothing and returns false if the indexer no longer owns the publisher.
	Poll(ctx context.Context, publisher peer.ID, addr multiaddr.Multiaddr) (owned bool, err error)
	Name() string // of the same indexer always the same
}

// Error says why the assigner does not take an announce now: a reason for the metrics, and
// a text for the sender, which says what to do.
type Error struct {
	Reason string
	*message.UnavailableError
}

func (e *Error) Unwrap() error { return e.UnavailableError }

func unavailable(reason, text string) *Error {
	return &Error{reason, &message.UnavailableError{Text: text, RetryAfter: 30 * time.Second}}
}

// Why an announce is not taken.
var (
	ErrNoRoom      = unavailable("no_room", "too many publishers wait for an indexer: announce again later")
	ErrJournalFull = unavailable("journal_full", "the assigner's journal is full of announces that no indexer has taken: announce again later; its operator should look at the indexers")
	ErrNotTaken    = unavailable("not_taken", "no indexer has taken the announce yet: announce again later")
	errPassive     = unavailable("passive", "this assigner stands by for another, which cannot take the announce now: announce again later")
)

// Run sends announces to receivers outside the pool, and hears gossip, until ctx ends.
func (t *Table) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, q := range t.outside {
		g.Go(func() error { q.run(ctx); return nil })
	}
	if t.cfg.Gossip != nil {
		g.Go(func() error {
			if err := t.cfg.Gossip.Run(ctx, t.Hear); err != nil {
				return fmt.Errorf("gossip: %w", err)
			}
			return nil
		})
	}
	if t.cfg.Standby != nil {
		g.Go(func() error { t.cfg.Standby.run(ctx); return nil })
		g.Go(func() error { t.primary.run(ctx); return nil })
	}
	g.Go(func() error { t.findAddresses(ctx); return nil })
	return g.Wait()
}

// Accept takes an announce that came by HTTP. It returns nil when an owner has it on disk, or
// the journal: from then on it will reach an owner, or a newer one of the publisher will. The
// error is [message.ErrNotAllowed], or an [Error].
func (t *Table) Accept(ctx context.Context, an message.Announce) (err error) {
	defer func() {
		if un := (*Error)(nil); errors.As(err, &un) {
			t.cfg.Metrics.Unavailable.WithLabelValues(un.Reason).Inc()
		}
	}()
	seq, err := t.receive(an)
	if !t.cfg.Standby.Active() {
		if responds, err := t.passToPrimary(ctx, an); responds {
			if err == nil {
				t.mu.Lock()
				defer t.mu.Unlock()
				t.setTaken(an.Publisher.ID, seq) // else the next start would hand it over again
			}
			return err
		}
	}
	if err != nil {
		return err
	}
	t.handOver(an.Publisher.ID)
	ctx, cancel := context.WithTimeout(ctx, takeTimeout)
	defer cancel()
	return t.awaitSafe(ctx, an.Publisher.ID, seq)
}

// Hear takes an announce that came by gossip, whose sender waits for no answer.
func (t *Table) Hear(_ context.Context, an message.Announce) error {
	_, err := t.receive(an)
	return err
}

// receive keeps an announce and has it sent. It returns the number of the announce, or of the
// newer one that stands in its place.
func (t *Table) receive(an message.Announce) (seq uint64, err error) {
	m := t.cfg.Metrics
	m.received(an.Direct)
	if !t.cfg.Allowed(an.Publisher.ID) {
		m.refused.Inc()
		t.log.Debug("announce refused by the policy", "publisher", an.Publisher.ID)
		return 0, message.ErrNotAllowed
	}
	seq, repeated, err := t.keep(an)
	if err != nil {
		return 0, err
	}
	if repeated {
		m.duplicates.Inc()
		return seq, nil
	}
	t.sendOutside(an.Publisher.ID)
	t.log.Debug("announce accepted", "publisher", an.Publisher.ID, "head", an.Head, "direct", an.Direct)
	return seq, nil
}

// keep puts an announce into the table and has it sent to the indexers that have the publisher.
func (t *Table) keep(an message.Announce) (seq uint64, repeated bool, err error) {
	publisher := an.Publisher.ID
	known := len(t.cfg.Having(publisher)) > 0
	seq, repeated, isNew, err := t.put(an, known, time.Now())
	if err != nil {
		return 0, false, err
	}
	// The pool is asked again: an indexer that got the publisher meanwhile did not find the
	// announce in the table.
	indexers := t.cfg.Having(publisher)
	for _, ix := range indexers {
		t.send(ix, publisher, isNew)
	}
	if len(indexers) == 0 && isNew {
		t.cfg.Pool.Want()
	}
	return seq, repeated, nil
}

// passToPrimary has the assigner that this one stands by for take an announce, as publishers
// announce to either. It returns false if the other assigner does not answer. Two assigners that
// stand by for each other wait for one another until the call ends.
func (t *Table) passToPrimary(ctx context.Context, an message.Announce) (responds bool, err error) {
	key := an.Key()
	_, err, _ = t.passing.Do(string(key[:]), func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), t.cfg.CallTimeout)
		defer cancel()
		return nil, t.cfg.Links.Send(ctx, URL(t.cfg.Standby.cfg.Primary), an)
	})
	switch {
	case err == nil:
		return true, nil
	case errors.Is(err, message.ErrNotAllowed):
		return true, message.ErrNotAllowed
	case answered(err):
		t.log.Debug("the other assigner does not take an announce", "publisher", an.Publisher.ID, "err", err)
		return true, errPassive
	}
	return false, nil
}

// answered reports whether err is an answer of the receiver.
func answered(err error) bool { return errors.As(err, new(*message.StatusError)) }

// URL is where an indexer with this ingest URL takes announces. The URL has a path if a proxy
// serves several indexers.
func URL(ingest string) string { return strings.TrimRight(ingest, "/") + "/announce" }

// redacted is a base URL without its password, for the log.
func redacted(u string) string {
	base, err := api.ParseBaseURL(u)
	if err != nil {
		return "" // it was validated
	}
	return base.Redacted()
}
