package harness

import (
	"net/http"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

// SiteLatency is the round-trip time between two sites.
const SiteLatency = 50 * time.Millisecond

// NewSitesBucket returns an S3 server with an empty bucket named sites.
func NewSitesBucket(t *testing.T) http.Handler {
	t.Helper()
	backend := s3mem.New()
	if err := backend.CreateBucket("sites"); err != nil {
		t.Fatal(err)
	}
	return gofakes3.New(backend, gofakes3.WithLogger(gofakes3.DiscardLog())).Server()
}
