package frontend

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/features/statelist"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

const (
	admissionTimeout  = time.Second
	maxAdmissionBytes = 16 << 10
)

// admission asks the active assigner about a peer. It returns the zero value if no assigner responds, so that the status
// then depends on the indexers alone.
func (f *Frontend) admission(ctx context.Context, id peer.ID) judge.Admission {
	if f.assigners == nil {
		return judge.Admission{}
	}
	ctx, cancel := context.WithTimeout(ctx, admissionTimeout)
	defer cancel()
	for _, link := range f.assigners.links() {
		if !link.state().active() {
			continue
		}
		var a judge.Admission
		if _, err := link.get(ctx, fetch.Ask{Path: statelist.AdmissionPath + id.String(), Limit: maxAdmissionBytes}, &a); err == nil {
			return a
		}
	}
	return judge.Admission{}
}
