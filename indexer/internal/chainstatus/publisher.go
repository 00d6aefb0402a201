package chainstatus

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/replicas/judge"
	"github.com/signpost-index/signpost/store"
)

// publisherStatus is the response of GET /sync/status/{publisher}.
type publisherStatus struct {
	ingest.SyncStatus
	Readings  []judge.Reading `json:",omitempty"`
	Admission judge.Admission `json:",omitzero"`
	// Hidden is "inactive" or "removed" if lookups omit the publisher's content because the publisher is unresponsive.
	Hidden string `json:",omitempty"`
}

// Publisher implements adstatus.Source. For a provider without a chain of its own, it reports on the chain that has the
// provider's advertisements.
func (s *Source) Publisher(_ context.Context, id peer.ID) (json.RawMessage, error) {
	readings, admission, err := s.facts(id)
	if err != nil {
		return nil, err
	}
	if len(readings) > 0 {
		id = readings[0].Publisher
	}
	syncs, synced := s.cfg.Ingester.Status(id)
	if !synced && len(readings) == 0 && admission == (judge.Admission{}) {
		return nil, nil
	}
	syncs.Refused = slices.DeleteFunc(slices.Clone(syncs.Refused), s.acceptedSince)
	status := publisherStatus{SyncStatus: syncs, Readings: readings, Admission: admission}
	if phase := s.cfg.Liveness.State(id).Phase; phase == store.PhaseInactive || phase == store.PhaseRemoved {
		status.Hidden = phase.String()
	}
	return json.Marshal(status)
}

// acceptedSince reports whether a rejected advertisement has since been retried successfully.
func (s *Source) acceptedSince(refused ingest.RefusedAd) bool {
	ad, _ := userinput.CID(refused.Ad) // an undefined CID has no state
	st, _, _ := s.cfg.Store.AdState(ad)
	return (st.Verdict == store.Applied || st.Verdict == store.Superseded) && !st.Time.Before(refused.Time)
}

// facts returns the input of judge.Publisher for a publisher or provider.
func (s *Source) facts(id peer.ID) (readings []judge.Reading, a judge.Admission, err error) {
	a = s.cfg.Follower.Admission(id)
	a.Blocked = a.Blocked || !s.cfg.Policy.Allowed(id)
	if readings, err = s.cfg.Reader.Of(id, ""); err != nil || len(readings) > 0 {
		return readings, a, err
	}
	_, publisher, registered, err := s.cfg.Store.ProviderEntry(id)
	if err != nil {
		return nil, a, err
	}
	publisher = cmp.Or(publisher, s.cfg.Store.Rejections.PublisherFor(id))
	if publisher != "" {
		readings, err = s.cfg.Reader.Of(publisher, id)
	}
	if err == nil && registered && len(readings) == 0 && (publisher == "" || s.cfg.Policy.Responsible(publisher)) {
		a.NoPublisher = true
		a.Stored, err = s.cfg.Store.Inventory.HasContent(id)
		a.Stored = a.Stored && s.cfg.Policy.Allowed(id)
	}
	return readings, a, err
}

// States is a statelist.Source.
func (s *Source) States() ([]peer.ID, func(peer.ID) (judge.Judgement, error), error) {
	providers, err := s.cfg.Reader.ProvidersByPublisher()
	known := slices.AppendSeq(s.cfg.Store.Publishers(), maps.Keys(s.cfg.Ingester.Statuses()))
	known = slices.AppendSeq(known, maps.Keys(providers))
	known = slices.DeleteFunc(known, func(id peer.ID) bool { return id == "" || !s.cfg.Policy.Responsible(id) })
	known = slices.Concat(known, providers[""], s.cfg.Follower.Listed())
	for _, a := range s.cfg.Store.Assignments() {
		known = append(known, a.Publisher)
	}
	if rules := s.cfg.Policy.Rules(); rules.Allow {
		known = append(known, rules.AllowExcept...)
	}
	return known, func(id peer.ID) (judge.Judgement, error) {
		readings, admission, err := s.facts(id)
		// After a handoff, other indexers have part of the chain, and only the assigner can judge the whole.
		others := 0
		if a, assigned := s.cfg.Store.Assignment(id); assigned && (a.Role == store.RoleHolder || a.Continued != "") {
			others = 1
		}
		return judge.Publisher(readings, others, admission), err
	}, err
}
