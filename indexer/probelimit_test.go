package indexer

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/internal/network/hostlimit"
)

func TestProbesAreLimitedForEachAddress(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	victim := newAuthor(t)
	victim.publish("first", "m")
	for _, name := range []string{"the same working publisher", "forged publishers"} {
		start, probed := time.Now(), 0
		for range 4 * hostlimit.PerMinute {
			a := message.Announce{Head: victim.head, Publisher: victim.info}
			if name == "forged publishers" {
				a.Publisher.ID = newAuthor(t).info.ID
			}
			_, err := message.NewSender(http.DefaultClient).SendProbe(t.Context(), n.ingest, a)
			refusal, refused := errors.AsType[*message.StatusError](err)
			switch {
			case err == nil:
				probed++
			case !refused || refusal.Code != http.StatusServiceUnavailable || !strings.Contains(refusal.Body, "probes are limited"):
				t.Fatalf("%s: got %v, want a refusal that names the limit", name, err)
			}
		}
		if limit := int(hostlimit.PerMinute * (1 + time.Since(start).Minutes())); probed == 0 || probed > limit {
			t.Errorf("%s: %d probes ran, want 1 to %d", name, probed, limit)
		}
	}
}
