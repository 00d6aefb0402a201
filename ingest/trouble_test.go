package ingest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/store"
)

func TestTroubleIsClassifiedByOrigin(t *testing.T) {
	status := func(code int) error { return fmt.Errorf("fetch: %w", &ipnihttp.StatusError{Code: code}) }
	for _, c := range []struct {
		name string
		err  error
		want errorKind
	}{
		{"block not there", status(http.StatusNotFound), kindBlock},
		{"server fails on it", status(http.StatusInternalServerError), kindBlock},
		{"server unavailable", status(http.StatusServiceUnavailable), kindBlock},
		{"forbidden", status(http.StatusForbidden), kindBlock},
		{"told to slow down", status(http.StatusTooManyRequests), kindTransport},
		{"wrong bytes", fmt.Errorf("ad: %w", schema.ErrHashMismatch), kindBlock},
		{"undecodable", fmt.Errorf("ad: %w", schema.ErrMalformed), kindBlock},
		{"too large", ipnihttp.ErrTooLarge, kindBlock},
		{"refused", errors.New("connection refused"), kindTransport},
		{"timed out", context.DeadlineExceeded, kindTransport},
		// context.Canceled counts as a transport error, because callers have already ruled out that the ingester itself was cancelled.
		{"ended by the other side", context.Canceled, kindTransport},
		{"disk full", store.ErrNoSpace, kindLocal},
		{"disk failed", store.ErrFailed, kindLocal},
	} {
		if got := kindOf(c.err); got != c.want {
			t.Errorf("%s: kind %d, want %d", c.name, got, c.want)
		}
	}
}

// TestStoredOutageIsRecognized pins the prefix with which all releases have stored a transport error.
func TestStoredOutageIsRecognized(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	stored := store.Trouble{Attempts: 9, Since: now.Add(-24 * time.Hour), Next: now, Reason: "no answer: connection refused"}
	if got := nextTrouble(stored, ipnihttp.ErrNotFound, kindBlock, now, time.Minute, time.Hour); !got.Since.Equal(now) {
		t.Errorf("got failures since %v, want them to be counted from the end of the outage at %v", got.Since, now)
	}
}

func TestTroubleBacksOffAndCountsSinceThePublisherAnswers(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	var tr store.Trouble
	last := time.Duration(0)
	for n := range 12 {
		tr = nextTrouble(tr, errors.New("refused"), kindTransport, now, time.Minute, time.Hour)
		wait := tr.Next.Sub(now)
		if wait < last/2 || wait > 75*time.Minute || int(tr.Attempts) != n+1 {
			t.Fatalf("attempt %d: waits %v after %v", tr.Attempts, wait, last)
		}
		last = wait
		now = tr.Next
	}
	if last < 45*time.Minute {
		t.Errorf("the last wait is %v, want about an hour", last)
	}
	if shouldGiveUp(tr, kindTransport, now.Add(24*time.Hour), 6*time.Hour) {
		t.Error("an ad was given up though its publisher never answered")
	}
	missing := &ipnihttp.StatusError{Code: http.StatusNotFound}
	if shouldGiveUp(nextTrouble(tr, missing, kindBlock, now, time.Minute, time.Hour), kindBlock, now, 6*time.Hour) {
		t.Error("an ad was given up at the first answer after a long silence")
	}
	tr = nextTrouble(tr, missing, kindBlock, now, time.Minute, time.Hour)
	if tr.Attempts != 1 || !tr.Since.Equal(now) {
		t.Errorf("trouble %+v, want it to begin anew with the first answer", tr)
	}
	tr = nextTrouble(tr, missing, kindBlock, now.Add(time.Hour), time.Minute, time.Hour)
	if shouldGiveUp(tr, kindBlock, now.Add(6*time.Hour-time.Second), 6*time.Hour) ||
		!shouldGiveUp(tr, kindBlock, now.Add(6*time.Hour), 6*time.Hour) {
		t.Error("want an ad given up 6 h after the publisher first did not have it")
	}
}

// TestErrorNamesMissingBlockOnce checks that a publisher's last error, which operators read, mentions the missing block only once.
func TestErrorNamesMissingBlockOnce(t *testing.T) {
	for _, what := range []string{"ad", "entries"} {
		t.Run(what, func(t *testing.T) {
			c := newTestChain(t)
			missing := c.put("a", testMultihashes(t, "a", 10))
			if what == "entries" {
				missing = c.entries(testMultihashes(t, "b", 10), 10)
			}
			c.ad(schema.Advertisement{ContextID: []byte("b"), Metadata: bitswap, Entries: c.entries(testMultihashes(t, "b", 10), 10)})
			c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
				if k == missing {
					return ipnihttp.ErrNotFound
				}
				return nil
			})
			n := openNode(t, vfs.NewMem(), c)
			n.overHTTP(ipnihttp.NewHandler(c))
			n.notify(c, c.head)
			text := ""
			n.until("an error is noted", func() bool {
				p, _, _ := n.store.Provider(c.id())
				text = p.LastError
				return text != ""
			})
			if strings.Count(text, missing.String()) != 1 || strings.Contains(text, c.id().String()) || !strings.Contains(text, "404") {
				t.Errorf("last error of the publisher: %s", text)
			}
		})
	}
}
