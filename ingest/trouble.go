package ingest

import (
	"errors"
	"net/http"
	"time"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store"
)

// errorKind classifies an error by its cause.
type errorKind int

const (
	// kindLocal is a local error: the store has failed or the session was ended. Nothing is recorded against the
	// publisher.
	kindLocal errorKind = iota
	// kindTransport is a transport error: the publisher is unreachable or responded with 429.
	kindTransport
	// kindBlock means that the publisher responded, but not with a usable block. The block may stay unavailable for a
	// long time, so the indexer continues with other ads.
	kindBlock
)

// errOverBudget means that a publisher has exceeded its quota or the limit on the length of a walk.
var errOverBudget = errors.New("publisher exceeded its quota")

// kindOf classifies a fetch error.
func kindOf(err error) errorKind {
	var status *ipnihttp.StatusError
	switch {
	case isLocalError(err), errors.Is(err, store.ErrInvalid):
		return kindLocal
	case errors.As(err, &status):
		if status.Code == http.StatusTooManyRequests {
			return kindTransport
		}
		return kindBlock
	case errors.Is(err, errOverBudget),
		errors.Is(err, ipnihttp.ErrNotFound), errors.Is(err, ipnihttp.ErrTooLarge),
		errors.Is(err, schema.ErrHashMismatch), errors.Is(err, schema.ErrMalformed),
		errors.Is(err, schema.ErrUnsupported), errors.Is(err, schema.ErrTooLarge):
		return kindBlock
	}
	return kindTransport
}

// retryWaitsLonger reports whether err is a timeout, and the next attempt will have a longer timeout. That attempt is
// likely to succeed, so it needs no long backoff. The timeout is raised only a few times.
func retryWaitsLonger(err error) bool {
	var slow interface{ RetryWaitsLonger() bool }
	return errors.As(err, &slow) && slow.RetryWaitsLonger()
}

// nextTrouble returns the retry state after an attempt that failed at the given time. The backoff starts at minBackoff
// and grows to maxBackoff.
//
// The state is reset when an unreachable publisher starts to respond, so that the outage does not count toward
// Config.GiveUpAfter.
func nextTrouble(t store.Trouble, err error, k errorKind, now time.Time, minBackoff, maxBackoff time.Duration) store.Trouble {
	reason := err.Error()
	if k == kindTransport {
		reason = rejected.NoAnswer + reason
	} else if rejected.GotNoAnswer(t.Reason) {
		t = store.Trouble{}
	}
	if t.Next.After(now) { // an early retry, triggered by an announce, must not increase the backoff
		t.Reason = reason
		return t
	}
	if t.Attempts == 0 {
		t.Since = now
	}
	t.Attempts++
	t.Next = now.Add(wait.Backoff(int(t.Attempts), minBackoff, maxBackoff))
	t.Reason = reason
	return t
}

// resumeTrouble converts the times in a stored retry state to the monotonic clock, and corrects them for jumps of the
// wall clock.
//
// If the retry is further in the future than any backoff allows, it becomes due now. If the retry is overdue by more
// than any backoff, the clock has jumped forward or the indexer was stopped. The overdue time then does not count
// toward Config.GiveUpAfter.
func resumeTrouble(t store.Trouble, now time.Time, maxBackoff time.Duration) store.Trouble {
	if t.Next.IsZero() {
		return t
	}
	if t.Next.Sub(now).Abs() > 2*maxBackoff { // the factor covers the jitter
		t.Since = now.Add(-t.Next.Sub(t.Since))
		t.Next = now
	}
	t.Since = wait.Past(t.Since, now)
	t.Next = wait.Rebase(t.Next, now)
	return t
}

// shouldGiveUp reports whether to give up on an ad. It does so if the publisher has been reachable for at least
// giveUpAfter, but has not served a block that the ad needs.
func shouldGiveUp(t store.Trouble, k errorKind, now time.Time, giveUpAfter time.Duration) bool {
	return k == kindBlock && t.Attempts > 1 && now.Sub(t.Since) >= giveUpAfter
}
