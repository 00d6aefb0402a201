package diskwatch

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

// TestHoldKeepsNodeFrozen checks that a node under a maintenance hold rejects every request to unfreeze, even after a
// restart. A hold can be extended but not shortened. After it ends, the node can be unfrozen.
func TestHoldKeepsNodeFrozen(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(dir, holdFile)
		w, l, _ := testWatch(95, func() float64 { return 10 })
		w.hold.path = path
		if err := errors.Join(w.HoldFor(time.Minute, "to be restarted"), w.HoldFor(time.Second, "by somebody else")); err != nil {
			t.Fatal(err)
		}
		if got := w.Frozen().Held; got != time.Minute || l.why != "maintenance: to be restarted" {
			t.Errorf("held for %v, frozen for %q", got, l.why)
		}
		time.Sleep(59 * time.Second)
		again, l2, _ := testWatch(95, func() float64 { return 10 })
		l2.frozen = l.frozen
		var err error
		if again.hold, err = readHold(path, slog.New(slog.DiscardHandler)); err != nil {
			t.Fatal(err)
		}
		for _, w := range []*Watch{w, again} {
			if err := w.Unfreeze(); !errors.Is(err, admin.ErrHeld) || !strings.Contains(err.Error(), "another 1s, as promised to frontends (to be restarted)") {
				t.Errorf("unfreeze of a node that is held: %v", err)
			}
		}
		time.Sleep(time.Second)
		if err := again.Unfreeze(); err != nil || l2.Frozen() || again.Frozen().Held != 0 {
			t.Errorf("unfreeze after that: %v", err)
		}
	})
}

func TestReadHoldRejectsDamageAndLimitsTheEnd(t *testing.T) {
	path := filepath.Join(t.TempDir(), holdFile)
	for text, says := range map[string]string{`{"Until":`: holdFile, `{"Until":"2999-01-01T00:00:00Z"}`: ""} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		h, err := readHold(path, slog.New(slog.DiscardHandler))
		if (err != nil) != (says != "") || err != nil && !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", text, err)
		}
		if err != nil {
			continue
		}
		now := time.Now()
		if h.remaining(now) < admin.MaxHold/2 || h.remaining(now.Add(admin.MaxHold)) > 0 {
			t.Errorf("%s: held until %v, want for an hour", text, h.Until)
		}
		again, err := readHold(path, slog.New(slog.DiscardHandler))
		if err != nil || !again.Until.Round(0).Equal(h.Until) {
			t.Errorf("%s: after another start held until %v (%v), want %v", text, again.Until, err, h.Until)
		}
	}
}

func TestAssumedHoldCoversThePromise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for reason, want := range map[string]time.Duration{"": 0, RestartReason: time.Minute, "an upgrade": admin.MaxHold} {
			w, store, _ := testWatch(95, func() float64 { return 10 })
			if reason != "" {
				store.frozen = time.Now()
			}
			store.why = "maintenance: " + reason
			if got := w.assumedHold("", time.Minute).remaining(time.Now()); got != want {
				t.Errorf("frozen for %q: got a hold of %v, want %v", reason, got, want)
			}
		}
	})
}
