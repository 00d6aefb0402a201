package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"go.opentelemetry.io/otel/attribute"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store"
)

// rejection is the error for an ad that can never be applied. Its text is stored as the reason.
type rejection struct{ error }

func (r *rejection) Unwrap() error { return r.error }

func reject(format string, args ...any) error {
	return &rejection{fmt.Errorf(format, args...)}
}

// attempt makes one attempt to apply an ad. It returns the time of the next attempt, or the zero time if none is
// needed.
func (l *lane) attempt(ctx context.Context, j job) (again time.Time) {
	err := l.apply(ctx, j)
	if err == nil {
		return time.Time{}
	}
	if ctx.Err() != nil {
		return time.Now()
	}
	// A full disk is not the ad's fault, so it does not count as a failed attempt. The session continues, because
	// removals and updates still work.
	if errors.Is(err, store.ErrNoSpace) {
		return l.recordDelay(time.Now().Add(wait.Backoff(1, l.i.cfg.AdRetryMin, l.i.cfg.AdRetryMin)), err)
	}
	k := kindOf(err)
	if k == kindLocal {
		l.stop(err)
		return time.Now()
	}
	if !l.failed(ctx, err, k) {
		return time.Now()
	}
	return l.scheduleRetry(j, err, k)
}

// scheduleRetry records why an ad failed and returns the time of its retry. It gives up instead if the ad has been
// failing for Config.GiveUpAfter while the publisher serves other blocks.
func (l *lane) scheduleRetry(j job, err error, k errorKind) time.Time {
	now := time.Now()
	due := shouldGiveUp(j.Trouble, k, now, l.i.cfg.GiveUpAfter) && l.hasServed()
	if due && (l.i.cfg.MayGiveUp == nil || l.i.cfg.MayGiveUp(j.Trouble.Since)) {
		no := &rejection{fmt.Errorf(rejected.GivenUp+"%d attempts since %s: %w", j.Trouble.Attempts+1,
			j.Trouble.Since.UTC().Format(time.RFC3339), err)}
		if err := l.giveUp(j, no); err != nil {
			l.stop(err)
			return now
		}
		return time.Time{}
	}
	first, most := l.i.cfg.AdRetryMin, l.i.cfg.AdRetryMax
	if retryWaitsLonger(err) {
		first, most = l.i.cfg.RetryMin, l.i.cfg.RetryMin
	}
	t := nextTrouble(j.Trouble, err, k, now, first, most)
	if err := l.setTrouble(j, t); err != nil {
		l.stop(err)
		return now
	}
	level := l.w.contentFailures.Fail(slog.LevelWarn)
	l.i.log.Log(l.w.ctx, level, "ad will be retried", "publisher", l.publisher, "ad", j.Ad,
		"in", time.Until(t.Next), "attempts", t.Attempts, "err", err)
	return l.recordDelay(t.Next, err)
}

func (l *lane) setTrouble(j job, t store.Trouble) error {
	if l.i.reader != nil {
		return l.i.reader.SetTrouble(l.publisher, j.Ad, t)
	}
	return l.i.cfg.Store.SetTrouble(l.publisher, j.AdRef, t)
}

// recordDelay counts a delayed ad in the metrics and stores err as the publisher's last error. It returns retryAt
// unchanged.
func (l *lane) recordDelay(retryAt time.Time, err error) time.Time {
	l.i.metrics.adsDelayed.Inc()
	l.st.failed()
	if err := l.i.cfg.Store.SetError(l.publisher, err.Error(), time.Now()); err != nil {
		l.stop(err)
	}
	return retryAt
}

// apply commits the outcome of one ad and, unless the ad is rejected, its effect. If apply returns an error, the ad
// stays pending.
func (l *lane) apply(ctx context.Context, j job) (err error) {
	ctx, span := l.i.span(ctx, "apply ad", "ad", j.Ad)
	defer func() { endSpan(span, err) }()
	if j.ad == nil && (l.i.reader == nil || l.i.cfg.Mirror != nil) {
		l.releaseCPU()
		var block []byte
		if j.ad, block, err = l.loadAd(ctx, j.Ad); err != nil {
			return err
		}
		j.raw = l.i.toMirror(block)
		l.i.cfg.Recent.AddBlock(l.publisher, j.Ad, block)
	}
	if j.ad == nil && j.Trouble.Attempts > 0 && !l.hasServed() {
		// Entries are given up only while the publisher serves other blocks. The ad shows whether it does.
		l.releaseCPU()
		if _, _, err := l.loadAd(ctx, j.Ad); err != nil && kindOf(err) == kindTransport {
			return err
		}
	}
	l.entries = j.entries
	l.st.current(j.Ad)
	start := time.Now()
	applyAd := l.applyAd
	if l.i.reader != nil {
		applyAd = l.storeAddition
	}
	verdict, mhs, err := applyAd(ctx, j)
	for l.shouldRestart(ctx, err) {
		verdict, mhs, err = applyAd(ctx, j)
	}
	if no, ok := errors.AsType[*rejection](err); ok {
		return l.reject(j, no)
	}
	if err != nil {
		return err
	}
	l.recordOutcome(j.Ad, verdict)
	span.SetAttributes(attribute.String("signpost.verdict", verdict.String()), attribute.Int("signpost.multihashes", mhs))
	l.i.log.Debug("ad done", "publisher", l.publisher, "ad", j.Ad, "verdict", verdict, "mhs", mhs, "elapsed", time.Since(start))
	return nil
}

// rolesWait is how long to wait before restarting an ad when the store has started or stopped accepting the ad's
// content. AdWriter.Plan sees such a change immediately, but AdWriter.Put sees it only after a disk sync. Without the
// wait, the restarted ad could fail for the same reason.
const rolesWait = 10 * time.Millisecond

// shouldRestart reports whether an ad that failed with err should be restarted immediately, because its store.Plan is
// out of date. There are two causes: a removal has deleted the multihashes written so far, or the store has started or
// stopped accepting content.
func (l *lane) shouldRestart(ctx context.Context, err error) bool {
	if err != nil {
		l.releaseCPU()
	}
	switch {
	case errors.Is(err, store.ErrConflict):
	case errors.Is(err, store.ErrTaken), errors.Is(err, store.ErrFrozen):
		wait.For(ctx, rolesWait)
	default:
		return false
	}
	return ctx.Err() == nil
}

// giveUp rejects an ad whose entries cannot be fetched. If the ad was being reprocessed and its content is already
// indexed, that content is kept instead.
func (l *lane) giveUp(j job, no *rejection) error {
	if j.Again {
		kept, err := l.i.cfg.Store.GiveUpAgain(l.publisher, j.AdRef)
		if err != nil {
			return err
		}
		if kept {
			l.i.log.Warn("cannot reapply ad", "publisher", l.publisher, "ad", j.Ad, "err", no)
			return nil
		}
	}
	return l.reject(j, no)
}

// reject commits the rejection of an ad, with its reason. An ad without a valid provider is recorded under its
// publisher.
func (l *lane) reject(j job, no *rejection) error {
	if l.i.reader != nil {
		return l.rejectAddition(j, no)
	}
	l.i.log.Warn("ad rejected", "publisher", l.publisher, "ad", j.Ad, "err", no)
	bare := *cmp.Or(j.ad, &schema.Advertisement{})
	provider, err := bare.ProviderID()
	if err != nil {
		provider = l.publisher
	}
	if len(bare.ContextID) > schema.MaxContextIDBytes {
		bare.ContextID = nil
	}
	if len(bare.Metadata) > schema.MaxMetadataBytes {
		bare.Metadata = nil
	}
	reason := no.Error()
	if bare.IsRm || bare.Entries == schema.NoEntries {
		reason += rejected.NoContent
	}
	j.ad = &bare
	l.st.refuse(j.Ad, no.Error())
	if err := l.commit(j, provider, store.Effect{Kind: store.EffectNone, Verdict: store.Rejected, Reason: reason}); err != nil {
		return err
	}
	l.recordOutcome(j.Ad, store.Rejected)
	return nil
}

// recordOutcome records the outcome of an ad in the metrics, the sync status and the recent blocks.
func (s *session) recordOutcome(ad cid.Cid, v store.Verdict) {
	s.i.cfg.Recent.AddOutcome(s.publisher, ad, v == store.Applied)
	if s.repair != nil {
		s.repair.finished++
	}
	s.i.metrics.applied(v)
	s.st.applied()
	if took := s.i.stages.indexed(ad, v); took > 0 {
		s.st.indexed(took)
	}
}

// applyAd verifies an ad, asks the store which work remains for it, and does that work.
func (l *lane) applyAd(ctx context.Context, j job) (verdict store.Verdict, mhs int, err error) {
	ad := j.ad
	if err := l.acquireCPU(ctx); err != nil {
		return 0, 0, err
	}
	defer l.yieldCPU()
	provider, err := l.validateAd(ad)
	l.yieldCPU()
	if err != nil {
		return 0, 0, err
	}
	w, err := l.begin(j, provider)
	if err != nil {
		return 0, 0, err
	}
	defer w.Abort()
	kind := effectOf(ad)
	plan, err := w.Plan(kind, j.Again)
	if err != nil {
		return 0, 0, err
	}
	if plan.Passed {
		// The ad is already behind the checkpoint. If it is on a branch that the publisher has abandoned, it needs
		// reprocessing, so make the feed read the backlog again.
		l.feed.noteOnDisk()
		return store.MarkedDone, 0, nil
	}
	if plan.KnownFrom != "" {
		l.i.metrics.adsKnown.Inc()
	}
	plan.Effect.Provider = registryUpdate(ad)
	if plan.Effect.Kind == store.EffectContent {
		mhs, err = l.putEntries(ctx, j, w, plan)
		return w.Verdict(), mhs, err
	}
	if kind == store.EffectContent { // the store skips the entries, so they are not fetched and cannot be mirrored
		_, err = w.Commit(plan.Effect)
		return w.Verdict(), 0, err
	}
	file := l.startMirrorFile(j, schema.NoEntries)
	defer file.close()
	if _, err = w.Commit(plan.Effect); err == nil {
		file.commit()
	}
	return w.Verdict(), 0, err
}

// effectOf returns the kind of change that an ad makes to the index. The store may do less, for example if a newer
// removal supersedes the ad.
func effectOf(ad *schema.Advertisement) store.EffectKind {
	switch {
	case ad.IsRm:
		return store.EffectRemove
	case len(ad.Metadata) == 0: // CheckIngest rejects entries without metadata
		return store.EffectNone
	case ad.Entries == schema.NoEntries:
		return store.EffectMetadata
	}
	return store.EffectContent
}

// validateAd checks an ad's signature, its fields and the publishing policy. It returns the provider, or a *rejection.
func (s *session) validateAd(ad *schema.Advertisement) (peer.ID, error) {
	signer, err := ad.Verify()
	if err != nil {
		return "", reject(rejected.Unverified+"%w", err)
	}
	if err := ad.CheckIngest(); err != nil {
		return "", &rejection{err}
	}
	provider, err := ad.ProviderID()
	if err != nil {
		return "", &rejection{err}
	}
	// rejected.CauseOf parses the next two reasons.
	if !s.i.cfg.MaySign(signer, provider) {
		return "", reject("signed by %s"+rejected.MayNotPublish+"%s", signer, provider)
	}
	if !s.i.cfg.MayPublish(s.publisher, provider) {
		return "", reject("published by %s"+rejected.MayNotPublish+"%s", s.publisher, provider)
	}
	return provider, nil
}

// begin returns a writer for an ad. It fails if the store has recovered from a failure since the session started. The
// recovery may have lost older ads that the session considers done. Committing this ad would then leave a gap that no
// later walk would find.
//
// A writer that was created before the recovery is harmless, because its Put and Commit fail.
func (s *session) begin(j job, provider peer.ID) (*store.AdWriter, error) {
	w, err := s.i.cfg.Store.Begin(store.Ad{
		AdRef: j.AdRef, Publisher: s.publisher, Provider: provider,
		ContextID: j.ad.ContextID, Metadata: j.ad.Metadata,
	})
	if err != nil {
		return nil, err
	}
	if err := s.checkNotRecovered(); err != nil {
		w.Abort()
		return nil, err
	}
	return w, nil
}

// commit commits an ad without multihashes.
func (s *session) commit(j job, provider peer.ID, e store.Effect) error {
	w, err := s.begin(j, provider)
	if err != nil {
		return err
	}
	defer w.Abort()
	_, err = w.Commit(e)
	return err
}

// putEntries fetches and stores the entries that are not stored yet, and commits the ad. It returns the number of
// multihashes read.
func (l *lane) putEntries(ctx context.Context, j job, w *store.AdWriter, plan store.Plan) (int, error) {
	n, err := l.copyEntries(ctx, j, j.ad.Entries, plan.Cursor, w, func() error {
		_, err := w.Commit(plan.Effect)
		return err
	})
	if err == nil {
		l.countRepeated(w, n)
	}
	return n, err
}

// entriesWriter receives the multihashes of one ad.
type entriesWriter interface {
	Put(mhs []multihash.Multihash) error
	PutTo(mhs []multihash.Multihash, cursor []byte) error
}

// copyEntries fetches the entries below root that follow cursor, passes them to w, and then calls commit. It returns the number of
// multihashes read.
func (l *lane) copyEntries(ctx context.Context, j job, root cid.Cid, cursor []byte, w entriesWriter, commit func() error) (int, error) {
	from := decodeEntriesCursor(cursor, root)
	if from.chunks > 0 {
		l.i.log.Info("resuming ad", "publisher", l.publisher, "ad", j.Ad, "chunks", from.chunks)
	}
	if err := w.Put(nil); err != nil { // fail before fetching anything if the store is frozen or full
		return 0, err
	}
	if from.chunks == 0 {
		l.file = l.startMirrorFile(j, root)
	} else {
		l.file = &mirrorFiles{l: l, ad: j.Ad} // a resumed ad can be read from the mirror, but not written to it
	}
	defer func() {
		l.file.close()
		l.file = nil
	}()
	n, since := 0, 0
	err := l.fetchEntries(ctx, from, func(mhs []multihash.Multihash, behind *entriesCursor) error {
		n += len(mhs)
		l.i.metrics.multihashes.Add(uint64(len(mhs)))
		since += len(mhs)
		if behind == nil || !behind.next.Defined() || since < l.i.cursorEvery {
			return w.Put(mhs)
		}
		since = 0
		err := w.PutTo(mhs, behind.encode())
		l.i.flush()
		return err
	})
	if err != nil {
		return n, err
	}
	l.i.stages.fetched(j.Ad)
	if err = commit(); err == nil {
		l.file.commit()
	}
	return n, err
}

// countRepeated updates the metric of multihashes that may be stored twice in the pool. It counts an ad's multihashes
// if this indexer took over the publisher from another indexer, and has not seen the ad's context ID before. The
// previous owner may already store those multihashes under the same context ID.
func (l *lane) countRepeated(w *store.AdWriter, mhs int) {
	if !w.Fresh() {
		return
	}
	if a, ok := l.i.cfg.Store.Assignment(l.publisher); ok && a.Continued != "" {
		l.i.metrics.maybeRepeated.Add(float64(mhs))
	}
}

// registryUpdate returns the provider information in an ad, without malformed addresses. The publisher's address is
// stored separately, by session.usePublisher.
//
// As the specification requires, an extended provider that has no address is omitted. The exception is the ad's own
// provider. It is recognized by its decoded peer ID, because one ID has several text forms.
func registryUpdate(ad *schema.Advertisement) *store.ProviderUpdate {
	u := &store.ProviderUpdate{Addrs: validAddrs(ad.Addresses), Time: time.Now()}
	// The specification says to ignore the extended providers of a removal, and of an override without a context ID.
	if ad.ExtendedProvider == nil || ad.IsRm || ad.ExtendedProvider.Override && len(ad.ContextID) == 0 {
		return u
	}
	set := &store.ExtendedSet{Override: ad.ExtendedProvider.Override}
	provider, _ := ad.ProviderID() // validateAd has rejected ads with an invalid provider
	for _, p := range ad.ExtendedProvider.Providers {
		id, err := userinput.PeerID(p.ID)
		addrs := validAddrs(p.Addresses)
		if err != nil || (len(addrs) == 0 && id != provider) {
			continue
		}
		set.Providers = append(set.Providers, store.ExtendedProvider{ID: id, Addrs: addrs, Metadata: p.Metadata})
	}
	u.Extended = set
	return u
}

func validAddrs(texts []string) []string {
	out := make([]string, 0, len(texts))
	for _, t := range texts {
		if _, err := userinput.Multiaddr(t); err == nil {
			out = append(out, t)
		}
	}
	return out
}
