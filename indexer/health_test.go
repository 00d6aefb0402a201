package indexer

import (
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/store"
)

// condition returns the detail of a health condition, or "" if the condition is absent.
func (n *node) condition(code health.Code) string {
	for _, c := range n.ix.board.Report().Conditions {
		if c.Code == code {
			return c.Detail
		}
	}
	return ""
}

// TestHealthReportsRecentViolationOfAnInvariant replaces the store's report of violations, because only a bug can cause one. The tests of
// package state check that the store makes that report.
func TestHealthReportsRecentViolationOfAnInvariant(t *testing.T) {
	t.Parallel()
	var last atomic.Pointer[store.Violation]
	n := startNode(t, nil, func(ix *Indexer) {
		last.Store(ix.store.LastViolation())
		ix.store.LastViolation = last.Load
	})
	if detail := n.condition(health.StoreInconsistent); detail != "" {
		t.Fatalf("a new store is inconsistent: %s", detail)
	}

	violation := errors.New("the owner has no open range")
	last.Store(&store.Violation{Err: violation, Time: time.Now()})
	n.eventually("health reports the violation", func() bool { return n.condition(health.StoreInconsistent) == violation.Error() })
	const alertsOn = `signpost_health_condition{code="store-inconsistent",severity="warning"} 1`
	if _, _, metrics := n.call(http.MethodGet, n.admin+"/metrics", ""); !strings.Contains(metrics, alertsOn) {
		t.Errorf("the metrics lack %s", alertsOn)
	}

	last.Store(&store.Violation{Err: violation, Time: time.Now().Add(-11 * time.Minute)})
	n.eventually("the condition ends after ten minutes", func() bool { return n.condition(health.StoreInconsistent) == "" })
}
