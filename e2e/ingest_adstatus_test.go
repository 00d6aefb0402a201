package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// curioAsks queries the status of an ad in the same way as Curio, the Filecoin storage provider software: it uses the base URL for lookups,
// has a timeout of 5 seconds, and decodes the same fields. Once either result is true, Curio never asks about that ad again.
func curioAsks(base string, ad cid.Cid) (synced, refused bool, err error) {
	client := http.Client{Timeout: 5 * time.Second}
	resp, err := client.Get(base + "/sync/status/ad/" + ad.String())
	if err != nil {
		return false, false, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return false, false, errors.New(resp.Status)
	}
	var s struct {
		Indexed, Skipped         bool
		IndexedTime, SkippedTime time.Time // as in Curio, an empty string in these fields makes decoding fail
	}
	if err := json.NewDecoder(resp.Body).Decode(&s); err != nil {
		return false, false, err
	}
	if s.Indexed == s.IndexedTime.IsZero() || s.Skipped == s.SkippedTime.IsZero() {
		return false, false, fmt.Errorf("times do not fit: %+v", s)
	}
	return s.Indexed, s.Skipped, nil
}

// TestAdStatusForCurio checks the ad statuses that Curio gets from a frontend and from the assigner. All valid ads must be reported as
// synced, even if their content was removed, and the invalid ad as refused. While any indexer is down, the frontend must not report the
// invalid ad as refused, because that indexer might have accepted it.
func TestAdStatusForCurio(t *testing.T) {
	t.Parallel()
	p := harness.StartPool(t, harness.WorkDir(t), 2)
	b := harness.NewLedger(t, "a provider with Curio")
	b.Publish(5)
	ad := b.Ad("without metadata", b.Entries(harness.Multihashes("bad", 5), 5)[0])
	ad.Metadata = nil // make the ad invalid: an ad with entries requires metadata
	bad := b.Push(ad)
	b.Publish(5)
	b.Withdraw(0)
	good := b.Ads[1].CID
	b.Announce(p.Announce)
	for _, base := range []string{p.Frontend, p.Announce} {
		harness.Eventually(t, "all have their final state at "+base, func() error {
			for n, ad := range b.Ads {
				synced, refused, err := curioAsks(base, ad.CID)
				if err != nil || !synced || refused {
					return fmt.Errorf("good one %d: synced %v, refused %v, %w", n, synced, refused, err)
				}
			}
			synced, refused, err := curioAsks(base, bad)
			if err != nil || synced || !refused {
				return fmt.Errorf("the bad one: synced %v, refused %v, %w", synced, refused, err)
			}
			return nil
		})
	}
	if a, err := harness.Get(p.Frontend+"/provider/"+bad.String(), ""); err != nil || !strings.Contains(string(a.Body), "refused it") {
		t.Errorf("the page for providers: %v\n%s", err, a.Body)
	}
	if r := harness.Command(t, "status", b.ID.String(), "--find", p.Frontend); r.Code != 0 || !strings.Contains(r.Stdout, "Recently refused") {
		t.Errorf("signpost status: %d\n%s%s", r.Code, r.Stdout, r.Stderr)
	}

	owner := p.Owner(t, b.ID)
	other := p.Others(owner)[0]
	other.Stop()
	if synced, refused, err := curioAsks(p.Frontend, bad); err != nil || synced || refused {
		t.Errorf("while an indexer is away, the bad one: synced %v, refused %v, %v; it may know more", synced, refused, err)
	}
	if synced, _, err := curioAsks(p.Frontend, good); err != nil || !synced {
		t.Errorf("while an indexer is away, the good one: synced %v, %v", synced, err)
	}
}
