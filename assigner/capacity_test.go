package assigner

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/features/poolpage"
)

// quotaFacts returns the state of an indexer that has used the given percentage of a quota of 1 GiB, and freezes at 95 %.
func quotaFacts(name string, percent float64) *pool.Facts {
	const quota = 1 << 30
	f := &pool.Facts{ID: peer.ID(name), Usage: percent, Frozen: percent >= 95}
	f.Node = admin.NodeStatus{
		FreezePercent: 95, Usage: percent, QuotaBytes: quota, QuotaUsage: percent,
		StoredBytes: int64(quota * percent / 200), NearFreeze: percent > 85,
	}
	if f.Frozen {
		f.Node.FrozenBy = admin.FrozenByQuota
	} else if f.Node.NearFreeze {
		f.Node.Conditions = []health.Condition{health.DiskFilling.Since(time.Now())}
	}
	return f
}

// assignerWithFacts returns an assigner with two replicas that has polled the given indexers.
func assignerWithFacts(t *testing.T, indexers ...*pool.Facts) *Assigner {
	var names []string
	for _, f := range indexers {
		names = append(names, string(f.ID))
	}
	a := idleConfigured(t, Config{Replication: 2}, names...)
	for _, f := range indexers {
		recordPoll(a.pool, url("admin", string(f.ID)), f, nil, time.Now())
	}
	return a
}

func TestHealthSaysHowManyIndexersToAdd(t *testing.T) {
	fillsFast := func(f *pool.Facts) *pool.Facts {
		f.Node.NearFreeze = true
		f.Node.Conditions = []health.Condition{health.DiskFilling.Since(time.Now())}
		return f
	}
	for name, tc := range map[string]struct {
		indexers []*pool.Facts
		machines int
		remedy   string // empty if nothing needs action
	}{
		"both full":   {[]*pool.Facts{quotaFacts("a", 95), quotaFacts("b", 95)}, 2, "add 2 indexers with 1.0 GiB"},
		"one added":   {[]*pool.Facts{quotaFacts("a", 95), quotaFacts("b", 95), quotaFacts("c", 0)}, 1, "add an indexer with 1.0 GiB"},
		"two added":   {[]*pool.Facts{quotaFacts("a", 95), quotaFacts("b", 95), quotaFacts("c", 0), quotaFacts("d", 0)}, 0, ""},
		"nearly full": {[]*pool.Facts{quotaFacts("a", 90), quotaFacts("b", 90)}, 2, "add 2 indexers"},
		"added early": {[]*pool.Facts{quotaFacts("a", 90), quotaFacts("b", 90), quotaFacts("c", 0), quotaFacts("d", 0)}, 0, ""},
		"burst": {
			[]*pool.Facts{fillsFast(quotaFacts("a", 30)), fillsFast(quotaFacts("b", 30))}, 0, "if the growth continues, add 2 indexers",
		},
	} {
		t.Run(name, func(t *testing.T) {
			a := assignerWithFacts(t, tc.indexers...)
			report := a.monitor.Health(time.Now())
			if got := report.Needed.Count(); got != tc.machines {
				t.Errorf("health asks for %d machines, want %d", got, tc.machines)
			}
			if got := a.monitor.Summary(time.Now(), false).Vitals.Needed.Count(); got != tc.machines {
				t.Errorf("the pool's status asks for %d machines, want %d", got, tc.machines)
			}
			_, html := ask(t, a.monitor.Handler(poolpage.Operate), http.MethodGet, "/", "127.0.0.1", "")
			html = strings.ToLower(strings.ReplaceAll(html, "\u00a0", " "))
			if tc.remedy == "" {
				if report.Severity != health.Info || report.Doubt != "" || strings.Contains(html, "full now") {
					t.Errorf("got %+v, want only notes, and no \"Full now\" on the page", report)
				}
				return
			}
			hasRemedy := func(c health.Condition) bool {
				return c.Severity == health.Warning && strings.Contains(c.Remedy, tc.remedy)
			}
			if !slices.ContainsFunc(report.Conditions, hasRemedy) {
				t.Errorf("got %+v, want a warning that says %q", report.Conditions, tc.remedy)
			}
			if !strings.Contains(html, strings.ToLower(tc.remedy)) {
				t.Errorf("the pool page does not say %q", tc.remedy)
			}
		})
	}
}

// TestPageShowsTheQuotaUsageThatTriggersTheFreeze uses indexers whose stores are only half of that usage. The rest is reserved for
// compactions.
func TestPageShowsTheQuotaUsageThatTriggersTheFreeze(t *testing.T) {
	onFullerDisk := quotaFacts("b", 40)
	onFullerDisk.Usage, onFullerDisk.Node.Usage, onFullerDisk.Node.QuotaUsage = 70, 70, 40
	onFullerDisk.Node.Disks = []admin.Disk{{UsedBytes: 70 << 30, FreeBytes: 30 << 30, Usage: 70}}
	a := assignerWithFacts(t, quotaFacts("a", 96), onFullerDisk)
	_, html := ask(t, a.handler(), http.MethodGet, "/", "pool.example", "")
	for _, want := range []string{"quota 96", "quota 40"} {
		if !strings.Contains(html, want) {
			t.Errorf("the pool page does not show %q", want)
		}
	}
}
