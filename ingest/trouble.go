package ingest

import (
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/wait"
	"github.com/signpost-index/signpost/store"
)

// kind tells whether this indexer or the publisher is the cause of an error.
type kind int

const (
	// troubleOurs: the store has failed, or the session was ended. The indexer notes nothing about
	// the publisher.
	troubleOurs kind = iota
	// troubleWay: the indexer could not reach the publisher, or the publisher answered that it is
	// busy.
	troubleWay
	// troubleBlock: the publisher answered, but not with the block. That may last, so the indexer
	// goes on with other ads.
	troubleBlock
)

// errOverBudget: a publisher has used what one may use at a time.
var errOverBudget = errors.New("publisher is over its budget")

// kindOf sorts an error of a fetch.
func kindOf(err error) kind {
	var status *ipnihttp.StatusError
	switch {
	case isOurs(err), errors.Is(err, store.ErrInvalid):
		return troubleOurs
	case errors.As(err, &status):
		if status.Code == http.StatusTooManyRequests {
			return troubleWay
		}
		return troubleBlock
	case errors.Is(err, errOverBudget), errors.Is(err, ipnihttp.ErrNotFound), errors.Is(err, ipnihttp.ErrTooLarge),
		errors.Is(err, schema.ErrHashMismatch), errors.Is(err, schema.ErrMalformed),
		errors.Is(err, schema.ErrUnsupported), errors.Is(err, schema.ErrTooLarge):
		return troubleBlock
	}
	return troubleWay
}

// retryWaitsLonger reports whether err is a timeout that the client raises for the next attempt. That
// attempt needs no long backoff: it is expected to succeed, and there are only a few such attempts.
func retryWaitsLonger(err error) bool {
	var slow interface{ RetryWaitsLonger() bool }
	return errors.As(err, &slow) && slow.RetryWaitsLonger()
}

// noAnswer begins the reason of a trouble of the way.
const noAnswer = "no answer: "

// nextTrouble is the trouble of a thing after another failed try at now. The time
// since when counts anew when the publisher begins to answer.
func nextTrouble(t store.Trouble, err error, k kind, now time.Time, first, most time.Duration) store.Trouble {
	reason := err.Error()
	if k == troubleWay {
		reason = noAnswer + reason
	} else if strings.HasPrefix(t.Reason, noAnswer) {
		t = store.Trouble{}
	}
	if t.Next.After(now) { // tried before its time: the publisher's announces must not lengthen its pauses
		t.Reason = reason
		return t
	}
	if t.Attempts == 0 {
		t.Since = now
	}
	t.Attempts++
	t.Next = now.Add(wait.Backoff(int(t.Attempts), first, most))
	t.Reason = reason
	return t
}

// resumeTrouble returns a stored retry state with its times on the monotonic clock, corrected for jumps
// of the wall clock. longest is the limit of the backoff.
//
// A retry that is further away than any backoff is due now. If a retry is overdue by more than any backoff,
// the clock has jumped forward or the indexer was stopped, and that time does not count towards giving up.
func resumeTrouble(t store.Trouble, now time.Time, longest time.Duration) store.Trouble {
	if t.Next.IsZero() {
		return t
	}
	if t.Next.Sub(now).Abs() > 2*longest { // the factor covers the jitter
		t.Since = now.Add(-t.Next.Sub(t.Since))
		t.Next = now
	}
	t.Since = wait.Past(t.Since, now)
	t.Next = wait.Rebase(t.Next, now)
	return t
}

// hopeless decides whether an ad whose entries do not come is rejected: the
// publisher has answered, and not with them, for so long.
func hopeless(t store.Trouble, k kind, now time.Time, giveUpAfter time.Duration) bool {
	return k == troubleBlock && t.Attempts > 1 && now.Sub(t.Since) >= giveUpAfter
}
