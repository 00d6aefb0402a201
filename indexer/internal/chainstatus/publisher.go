package chainstatus

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/judge"
	"github.com/signpost-index/signpost/store"
)

// publisherStatus is the response of GET /sync/status/{publisher}.
type publisherStatus struct {
	ingest.SyncStatus
	Readings []judge.Reading `json:",omitempty"`
	// Hidden is "inactive" or "removed" if lookups omit the publisher's content because the publisher is unresponsive.
	Hidden string `json:",omitempty"`
}

// publisherStatus extends a publisher's sync status with the details that explain why its content may not be found.
func (s *Source) publisherStatus(id peer.ID, syncs ingest.SyncStatus) publisherStatus {
	status := publisherStatus{SyncStatus: syncs}
	if phase := s.cfg.Liveness.State(id).Phase; phase == store.PhaseInactive || phase == store.PhaseRemoved {
		status.Hidden = phase.String()
	}
	reading := judge.Reading{Indexer: s.cfg.Self, Frozen: s.cfg.Store.Frozen()}
	if role, known, err := s.cfg.Store.RoleState(id); err == nil && known {
		reading.PublisherRole = apiform.PublisherRole(role, s.cfg.Ingester.Awaited(role.Publisher))
		status.Readings = []judge.Reading{reading}
		return status
	}
	// For a publisher that is not assigned to this indexer, clients derive the status from the provider record. That
	// record does not exist until the first advertisement is applied, so report the progress here until then.
	progress := s.cfg.Store.ProgressSummary(id)
	if s.cfg.Policy.Admit(id) == nil && !progress.Mark.Ad.Defined() && progress.AppliedCount == 0 {
		reading.Plain = true
		reading.PublisherRole = admin.PublisherRole{
			Publisher: id, Role: admin.RoleOwner, Pending: progress.Pending, Gaps: len(progress.Scans),
		}
		reading.LastError, _ = s.cfg.Store.PublisherError(id)
		status.Readings = []judge.Reading{reading}
	}
	return status
}
