package snapshot

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/internal/network/objects"
)

// outage is a bucket whose downloads fail until a given time.
type outage struct {
	objects.Files
	until time.Time
}

func (o outage) Get(ctx context.Context, name string, limit int64) (io.ReadCloser, error) {
	if time.Now().Before(o.until) {
		return nil, objects.ErrStalled
	}
	return o.Files.Get(ctx, name, limit)
}

func TestRestoreOutlastsAnOutage(t *testing.T) {
	url := t.TempDir()
	m := take(t, url, tree{"FORMAT": "abc"}).Manifest
	for length, want := range map[time.Duration]error{25 * time.Minute: nil, time.Hour: objects.ErrStalled} {
		synctest.Test(t, func(t *testing.T) {
			p := plant(t, url, nil)
			p.Files, p.dir = outage{p.Files, time.Now().Add(length)}, ""
			if err := restore(t.Context(), p, m, RestoreConfig{Dir: t.TempDir(), Secret: testSecret}); !errors.Is(err, want) {
				t.Errorf("outage of %s: got %v, want %v", length, err, want)
			}
		})
	}
}
