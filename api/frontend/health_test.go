package frontend

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/base/metrics"
	"github.com/signpost-index/signpost/internal/content/keyset"
	"github.com/signpost-index/signpost/internal/features/filter"
)

func TestHealthToleratesHalfAMinuteOfClockSkew(t *testing.T) {
	now := time.Date(2026, 11, 27, 12, 0, 0, 0, time.UTC)
	for ahead, skewed := range map[time.Duration]bool{0: false, maxSkew: false, -maxSkew: false, maxSkew + time.Second: true, -time.Hour: true} {
		var a assignerLink
		a.recordPoll(poolAnswer{}, now.Add(ahead), now, nil)
		if got := a.describeSkew(); (got != "") != skewed {
			t.Errorf("%s ahead: %q", ahead, got)
		}
	}
}

func TestHealthIgnoresClockOfUnresponsiveAssigner(t *testing.T) {
	var a assignerLink
	a.recordPoll(poolAnswer{}, time.Time{}, time.Now(), errors.New("connection refused"))
	if a.describeSkew() != "" || !strings.Contains(a.describeError(), "refused") {
		t.Errorf("skew %q, trouble %q", a.describeSkew(), a.describeError())
	}
	a.recordPoll(poolAnswer{}, time.Now(), time.Now(), nil)
	if a.describeError() != "" {
		t.Errorf("it answers, and is said to be silent: %q", a.describeError())
	}
}

// keysOfNone is a fake indexer without keys. It accepts only frontends that present its token.
type keysOfNone struct{ token string }

func (keysOfNone) OpenKeys(context.Context, string) (filter.Opened, error) {
	return filter.Opened{Epoch: "1"}, nil
}

func (keysOfNone) ScanKeys(int, func(uint64)) error { return nil }

func (keysOfNone) FollowKeys(ctx context.Context, _, _ string, _ uint64) ([]uint64, time.Duration, error) {
	select {
	case <-ctx.Done():
	case <-time.After(500 * time.Millisecond):
	}
	return nil, 2 * time.Second, ctx.Err()
}

func (k keysOfNone) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	filter.NewHandler(k, filter.HandlerConfig{Token: k.token}).ServeHTTP(w, r)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

// TestHealthReportsFilterFailureWithCause checks the health conditions for two filter failures: the frontend cannot read an indexer's
// keys for a minute, or a filter has a false negative.
func TestHealthReportsFilterFailureWithCause(t *testing.T) {
	secret := []byte("the secret of the pool")
	for name, tc := range map[string]struct {
		token       string
		code        health.Code
		says        string
		after, ends time.Duration
	}{
		"another secret": {"another", health.FilterFailed, "--index-secret", filterFailureGrace, 0},
		"a lost key":     {keyset.Token(secret), health.FilterWrong, "lacked a multihash", 0, falseNegativeDisplayTime},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const indexer = "http://indexer:3000"
				cfg := Config{Members: []admin.PoolMember{{Find: indexer}}, IndexSecret: secret}
				f, err := open(t.Context(), cfg, &http.Client{Transport: keysOfNone{tc.token}})
				if err != nil {
					t.Fatal(err)
				}
				f.finder.SetBackends(nil) // otherwise an unresponsive backend would raise an unrelated health condition
				ctx, cancel := context.WithCancel(t.Context())
				done := make(chan error, 1)
				go func() { done <- f.filters.Run(ctx) }()
				detail := func() string {
					for _, c := range f.board.Report().Conditions {
						if c.Code == tc.code {
							return c.Detail
						}
					}
					return ""
				}
				time.Sleep(filterFailureGrace / 2)
				if d := detail(); d != "" {
					t.Errorf("after half a minute: %s", d)
				}
				f.filters.Of(indexer).Found(42)
				time.Sleep(tc.after + time.Minute)
				if d := detail(); !strings.Contains(d, indexer) || !strings.Contains(d, tc.says) {
					t.Errorf("it says %q", d)
				}
				if time.Sleep(tc.ends); tc.ends > 0 && detail() != "" {
					t.Errorf("it does not end: %q", detail())
				}
				cancel()
				if err := <-done; err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestHealthReportsOnlySustainedOverload(t *testing.T) {
	for _, tc := range []struct {
		outcomes metrics.Outcomes
		want     string
	}{
		{metrics.Outcomes{}, ""},
		{metrics.Outcomes{Requests: 1000, Delayed: 100, Refused: 5}, ""},
		{metrics.Outcomes{Requests: 1000, Delayed: 900}, "90 % of lookups are delayed, and 0 % are refused"},
		{metrics.Outcomes{Requests: 1000, Refused: 20}, "0 % of lookups are delayed, and 2 % are refused"},
	} {
		var f Frontend
		f.quality.Store(&quality{Outcomes: tc.outcomes})
		if got := f.overload(time.Now()); got != tc.want {
			t.Errorf("%+v: got %q, want %q", tc.outcomes, got, tc.want)
		}
	}
}
