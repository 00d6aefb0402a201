package delivery

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"testing"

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
		table := &Table{log: slog.New(slog.DiscardHandler), probes: make(chan struct{}, 1)}
		table.cfg.Pool = poolWithOneOwner{}
		table.cfg.Links.Probe = func(context.Context, string, message.Announce) ([]byte, error) { return nil, failure }
		_, err := table.Probe(t.Context(), message.Announce{})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "10.0.0.7") {
			t.Errorf("got %v, want %q without an address", err, want)
		}
	}
}
