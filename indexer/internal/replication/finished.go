package replication

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// Finished returns the copies and drops that the indexer has completed.
func (m *Member) Finished() admin.Transfers {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.finished
}

// noteFinished records a transfer, unless that concerns no publisher.
func (m *Member) noteFinished(t admin.Transfer) {
	if t.Publishers == 0 {
		return
	}
	t.Indexer = m.cfg.Self
	m.mu.Lock()
	defer m.mu.Unlock()
	latest := append(slices.Clip(m.finished.Latest), t) // callers of Finished still read the old slice
	m.finished = admin.Transfers{Count: m.finished.Count + 1, Latest: latest[max(len(latest)-admin.MaxTransfers, 0):]}
}

// addDropped adds what a member has deleted of a publisher to sum. own is its report from before.
func addDropped(sum *admin.Transfer, publisher peer.ID, own segment.Report, approval placement.Approval) {
	if len(approval.Drop) == 0 && !approval.DropLog {
		return
	}
	sum.AddPublisher(publisher)
	sum.Segments += len(approval.Drop)
	for _, id := range approval.Drop {
		sum.Bytes += own.Segments[id].Bytes
	}
	if approval.DropLog {
		sum.Bytes += own.LogBytes()
	}
}

// CopyRatio returns the metric for the progress of the current copy.
func (m *Member) CopyRatio() prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "signpost_indexer_copy_ratio",
		Help: "Progress of the current copy of content from another indexer, from 0 to 1; 0 if no copy is in progress.",
	}, func() float64 {
		if p := m.copier.progress.Load(); p != nil {
			return p.Done
		}
		return 0
	})
}
