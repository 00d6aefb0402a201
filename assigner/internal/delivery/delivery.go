// Package delivery accepts announces and delivers them to the indexers and other receivers.
//
//	HTTP ────▶ Accept ───┐                                 ┌─ one queue each ─▶ indexers that have the publisher
//	gossip ──▶ receive ──┴▶ table: newest of each publisher┼─────────────────▶ gossip
//	                           │ until an owner has it     └─────────────────▶ URLs outside the pool
//	                           ▼
//	                        journal
//
// # Goals
//
// An acknowledged announce should reach an owner of its publisher, even if the indexers are down or the assigner
// crashes. A slow receiver must not delay the others, and a flood of forged announces must not displace real ones.
// Announces are unsigned, so this package does not trust them; the indexers verify what they fetch.
//
// # Design
//
// A newer announce makes older ones from the same publisher redundant, so the [Table] stores only the newest. Each
// receiver has its own queue and workers. A queue holds publishers rather than announces, and a worker reads the
// publisher's current announce just before it sends. Failed deliveries are retried with backoff.
//
// The table has three partitions, each with its own size limit: undelivered announces of unassigned publishers,
// undelivered announces of assigned publishers, and announces that an owner has accepted (delivered announces).
// Delivered announces are kept for indexers that get the publisher later. The optional journal stores the undelivered
// announces on disk.
//
// A publisher that has never served an advertisement may have to wait before it is assigned; see newcomers.go.
//
// A passive [Standby] forwards announces to the primary assigner instead of the indexers.
//
// # Invariants
//
//   - [Table.Accept] succeeds only when the announce, or a newer one from the publisher, is durable in the journal or
//     has been accepted by an owner or the primary assigner.
//   - An undelivered announce is evicted only if its partition is full and it is older than a retention time. Until
//     then, a full partition rejects new announces. The exception is a crowd of publishers that have never worked.
//   - Each queue has at most one entry, and one delivery in progress, per publisher.
//   - Table.mu guards the table and all queues. It is not held during a delivery, a journal write or a call to [Pool].
package delivery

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
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/features/newcomers"
	"github.com/signpost-index/signpost/internal/network/httpheader"
)

// acceptTimeout is how long Accept waits for an owner or the journal to store an announce. Senders wait up to a minute
// for the response.
const acceptTimeout = 4 * time.Second

// Config holds the settings and dependencies of a Table.
type Config struct {
	Pool Pool
	// Having returns the indexers to which the publisher is assigned, including former owners that still store its
	// content.
	Having func(publisher peer.ID) []Indexer
	// Heard is called for each announce before Allowed. It may be nil.
	Heard func(message.Announce)
	// IngestStopped reports whether no indexer can store new content. It may be nil.
	IngestStopped func() bool
	// Allowed returns false if the operator denies the publisher.
	Allowed     func(publisher peer.ID) bool
	Standby     *Standby
	Gossip      *gossip.Node // nil if announces arrive only over HTTP
	Republish   bool         // republish HTTP announces on gossip
	ForwardURLs []string     // receivers outside the pool
	Journal     JournalConfig
	CallTimeout time.Duration
	Links       Links
	Logger      *slog.Logger
	Metrics     *Metrics
}

// Links holds the functions that make network calls. Tests replace these functions.
type Links struct {
	// Send sends an announce to an assigner or an indexer.
	Send func(ctx context.Context, url string, an message.Announce) error
	// Forward sends an announce to a receiver outside the pool.
	Forward func(ctx context.Context, baseURL string, an message.Announce) error
	Probe   func(ctx context.Context, url string, an message.Announce) ([]byte, error)
}

// Pool is the part of the pool that a Table uses. The Table never calls it with its own lock held.
type Pool interface {
	// Want asks the pool to find an owner for an unassigned publisher.
	Want()
	// OwnerURL returns the ingest URL of an owner, preferably of one that is up.
	OwnerURL(publisher peer.ID) (url string, up bool)
	// Unfetched returns the publishers that have an owner, but from which that owner has fetched nothing yet. It maps
	// each publisher to its last known address, or to nil.
	Unfetched() map[peer.ID]multiaddr.Multiaddr
	// Trials reports, for each publisher, whether an indexer has tried it and has got an advertisement.
	Trials(publishers []peer.ID) []pool.Trial
	// Dismiss asks the pool to release the publishers, unless they have served an advertisement.
	Dismiss(publishers []peer.ID)
}

// Indexer is a member of the pool.
type Indexer interface {
	// Announce sends an announce, and reports whether the indexer accepted it and owns the publisher. It returns
	// [pool.ErrNotHere] if the indexer no longer has the publisher.
	Announce(ctx context.Context, an message.Announce) (owner bool, err error)
	// Owned returns the publishers that the indexer owns. The second result is false until the pool has polled the
	// indexer.
	Owned() (publishers []peer.ID, read bool)
	// Stuck returns the publishers whose last fetch failed and that the indexer will not retry.
	Stuck() []peer.ID
	// Poll tells the indexer to fetch the publisher's head from addr. If addr is nil, the indexer uses the publisher's
	// last known address. If the indexer no longer owns the publisher, Poll does nothing and returns false.
	Poll(ctx context.Context, publisher peer.ID, addr multiaddr.Multiaddr) (owned bool, err error)
	Name() string // constant for each indexer
}

// Error explains why an announce cannot be accepted now. Reason is a metric label, and the embedded error tells the
// sender what to do.
type Error struct {
	Reason string
	*message.UnavailableError
}

func (e *Error) Unwrap() error { return e.UnavailableError }

func unavailable(reason, text string) *Error {
	return &Error{reason, &message.UnavailableError{Text: text, RetryAfter: 30 * time.Second}}
}

// Errors for announces that cannot be accepted now.
var (
	ErrNoRoom      = unavailable("no_room", "too many publishers are waiting for an indexer: announce again later")
	ErrJournalFull = unavailable("journal_full", "the assigner's journal is full of announces that no indexer has accepted: "+
		"announce again later; the pool's operator should check the indexers")
	ErrNotTaken = unavailable("not_taken", "no indexer has accepted the announce yet: announce again later")
	errCrowded  = &Error{"crowded", newcomers.ErrCrowded}
	errPassive  = unavailable("passive",
		"this assigner is a standby, and the primary cannot accept the announce now: announce again later")
)

// Run receives announces from gossip, delivers announces to receivers outside the pool, and runs the standby's health
// checks, until ctx is canceled.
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
	g.Go(func() error { t.retryDenied(ctx); return nil })
	g.Go(func() error { t.findAddresses(ctx); return nil })
	g.Go(func() error { t.runReviews(ctx); return nil })
	return g.Wait()
}

// Accept handles an announce received over HTTP. It returns nil once an owner or the journal has stored the announce on
// disk. From then on, this announce or a newer one from the publisher will reach an owner, unless the publisher is part
// of a crowd that has never worked. If the announce is not stored, Accept returns [message.ErrNotAllowed] or an [Error].
func (t *Table) Accept(ctx context.Context, an message.Announce) (err error) {
	defer func() {
		// A publisher that hangs up has not been refused, and the table still delivers its announce.
		hungUp := errors.Is(err, ErrNotTaken) && errors.Is(ctx.Err(), context.Canceled)
		if un := (*Error)(nil); errors.As(err, &un) && !hungUp {
			t.cfg.Metrics.Unavailable.WithLabelValues(un.Reason).Inc()
		}
	}()
	seq, err := t.receive(an)
	if !t.cfg.Standby.Active() {
		if responds, err := t.passToPrimary(ctx, an); responds {
			if err == nil {
				t.mu.Lock()
				defer t.mu.Unlock()
				t.setDelivered(an.Publisher.ID, seq) // otherwise a restart would forward the announce again
			}
			return err
		}
	}
	if err != nil {
		return err
	}
	t.queueForPrimary(an.Publisher.ID)
	limited, cancel := context.WithTimeout(ctx, acceptTimeout)
	defer cancel()
	return t.awaitStored(limited, an.Publisher.ID, seq)
}

// Hear handles an announce received from gossip. It does not wait for delivery.
func (t *Table) Hear(_ context.Context, an message.Announce) error {
	_, err := t.receive(an)
	return err
}

// Returned handles the head of a forgotten publisher that an indexer has reached again. It has no effect if the pool has the publisher.
func (t *Table) Returned(an message.Announce) {
	if !t.cfg.Standby.Active() || !t.cfg.Allowed(an.Publisher.ID) || len(t.cfg.Having(an.Publisher.ID)) > 0 {
		return
	}
	_, _, err := t.storeAndQueue(an)
	t.log.Info("a forgotten publisher responds again", "publisher", an.Publisher.ID, "err", err)
}

// receive stores an announce and queues it for all receivers. It returns the announce's sequence number. For a
// duplicate, which is ignored, it returns the sequence number of the publisher's stored announce.
func (t *Table) receive(an message.Announce) (seq uint64, err error) {
	m := t.cfg.Metrics
	m.received(an.Direct)
	if t.cfg.Heard != nil {
		t.cfg.Heard(an)
	}
	if !t.cfg.Allowed(an.Publisher.ID) {
		m.refused.Inc()
		t.rememberDenied(an)
		t.log.Debug("announce refused by the policy", "publisher", an.Publisher.ID)
		return 0, message.ErrNotAllowed
	}
	t.denied.Remove(an.Publisher.ID)
	seq, repeated, err := t.storeAndQueue(an)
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

// storeAndQueue stores an announce in the table and queues it for the indexers that have the publisher.
func (t *Table) storeAndQueue(an message.Announce) (seq uint64, repeated bool, err error) {
	publisher := an.Publisher.ID
	known := len(t.cfg.Having(publisher)) > 0
	seq, repeated, isNew, err := t.put(an, known, t.isNewcomer(publisher, known), time.Now())
	if err != nil {
		return 0, false, err
	}
	// Query the pool again, because an indexer may have been given the publisher since the first query. If that
	// happened before the announce was stored, nothing has queued the announce for that indexer.
	indexers := t.cfg.Having(publisher)
	for _, ix := range indexers {
		t.send(ix, publisher, isNew)
	}
	if len(indexers) == 0 && isNew && !t.newcomers.Waits(publisher) {
		t.cfg.Pool.Want()
	}
	return seq, repeated, nil
}

// passToPrimary forwards an announce from a passive standby to the primary assigner, because publishers may announce to
// either assigner. The first result is false if the primary does not respond.
//
// Concurrent calls for the same announce share one request. This prevents an endless forwarding loop if two assigners
// are each other's standby. The announce that comes back joins the request in progress, which then times out.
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
	case isCrowdedResponse(err):
		return true, errCrowded
	case isErrorResponse(err):
		t.log.Debug("primary assigner refused an announce", "publisher", an.Publisher.ID, "err", err)
		return true, errPassive
	}
	return false, nil
}

// isErrorResponse reports whether err is an HTTP error response, as opposed to a transport error. The response of a
// machine whose assigner is starting or has stopped counts as a transport error.
func isErrorResponse(err error) bool {
	response, ok := errors.AsType[*message.StatusError](err)
	return ok && !response.Vacant
}

// isCrowdedResponse reports whether err is another assigner's response with errCrowded.
func isCrowdedResponse(err error) bool {
	response, ok := errors.AsType[*message.StatusError](err)
	return ok && response.Kind == httpheader.KindCrowded
}

// URL returns the announce endpoint for an ingest URL. The ingest URL may have a path, for example if a proxy serves
// several indexers.
func URL(ingest string) string { return strings.TrimRight(ingest, "/") + "/announce" }

// redacted returns a base URL without its password, for logging.
func redacted(u string) string {
	base, err := api.ParseBaseURL(u)
	if err != nil {
		return "" // unreachable: the URL was validated
	}
	return base.Redacted()
}
