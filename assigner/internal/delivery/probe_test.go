package delivery

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
)

const internalOwnerURL = "http://10.0.0.7:3001"

type poolWithOneOwner struct{ Pool }

func (poolWithOneOwner) OwnerURL(peer.ID) (url string, up bool) { return internalOwnerURL, true }

func TestProbeErrorNamesNoIndexer(t *testing.T) {
	for want, failure := range map[string]error{
		"did not respond": errors.New("announce to " + internalOwnerURL + ": connection refused"),
		"too many probes": &message.StatusError{URL: internalOwnerURL, Code: http.StatusServiceUnavailable, Body: "too many probes"},
	} {
		table := &Table{log: slog.New(slog.DiscardHandler)}
		table.cfg.Pool = poolWithOneOwner{}
		table.cfg.Links.Probe = func(context.Context, string, message.Announce) ([]byte, error) { return nil, failure }
		_, err := table.Probe(t.Context(), message.Announce{})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "10.0.0.7") {
			t.Errorf("got %v, want %q without an address", err, want)
		}
	}
}

func TestHangingProbesOfOneHostLeaveRoomForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hanging, working := announceAt(1, 1), announceAt(2, 2)
		table := &Table{log: slog.New(slog.DiscardHandler)}
		table.cfg.Pool = poolWithOneOwner{}
		table.cfg.Links.Probe = func(ctx context.Context, _ string, an message.Announce) ([]byte, error) {
			if an.Publisher.ID == hanging.Publisher.ID {
				<-ctx.Done()
			}
			return nil, ctx.Err()
		}
		for range 2 * maxProbes {
			go func() { _, _ = table.Probe(t.Context(), hanging) }()
		}
		synctest.Wait()
		if _, err := table.Probe(t.Context(), working); err != nil {
			t.Errorf("the probe of another host: %v", err)
		}
	})
}
