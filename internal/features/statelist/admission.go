package statelist

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/features/adstatus"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// AdmissionPath, followed by a peer ID, is where an assigner serves a judge.Admission to frontends.
const AdmissionPath = "/signpost/v1/admission/"

// Pool extends the statuses from a pool's indexers with the assigner's report.
type Pool struct {
	*adstatus.Pool
	// Admission returns the assigner's report, or the zero value if there is none.
	Admission func(context.Context, peer.ID) judge.Admission
	// Finder answers the lookups of clients. Its denylist may differ from those of the indexers. It may be nil.
	Finder find.Finder
}

// Publisher implements adstatus.Source.
func (p Pool) Publisher(ctx context.Context, id peer.ID) (json.RawMessage, error) {
	reported := make(chan judge.Admission, 1)
	go func() { reported <- p.Admission(ctx, id) }()
	raw, partial := p.Pool.Publisher(ctx, id)
	admission := <-reported
	// A status that is absent or malformed is treated as empty.
	var fields map[string]json.RawMessage
	if json.Unmarshal(raw, &fields) != nil || fields == nil {
		fields = make(map[string]json.RawMessage)
	}
	var indexers struct {
		Admission judge.Admission
		Readings  []judge.Reading
	}
	_ = json.Unmarshal(raw, &indexers)
	if len(indexers.Readings) > 0 && indexers.Readings[0].Publisher != id {
		// The peer is a provider in another publisher's chain, and the pool's policy applies to publishers.
		admission = p.Admission(ctx, indexers.Readings[0].Publisher)
	}
	if doubt := judge.DenylistDoubt(p.Finder, id); doubt != "" && len(indexers.Readings) > 0 {
		for i := range indexers.Readings {
			obstacles := &indexers.Readings[i].Obstacles
			obstacles.Doubt = cmp.Or(obstacles.Doubt, doubt)
		}
		fields["Readings"], _ = json.Marshal(indexers.Readings) // they were decoded from JSON
	} else if admission == (judge.Admission{}) {
		return raw, partial
	}
	fields["Admission"], _ = json.Marshal(judge.Merge(indexers.Admission, admission)) // cannot fail for this type
	raw, err := json.Marshal(fields)
	return raw, errors.Join(err, partial)
}
