package assigner

import (
	"net/http"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// publisherStates is a statelist.Source for the whole pool.
func (a *Assigner) publisherStates() ([]peer.ID, func(peer.ID) (judge.Judgement, error), error) {
	members := a.pool.Registry.Members(time.Now())
	known := append(a.follower.Listed(), a.announces.Denied()...)
	for _, m := range members {
		if m.Facts == nil {
			continue
		}
		for n := range m.Facts.Roles {
			known = append(known, m.Facts.Roles[n].Publisher)
		}
	}
	if policy := a.intents.Current().Policy; !policy.Deny {
		known = append(known, policy.Except...)
	}
	known = append(known, a.intents.Policy().Blocked()...)
	return known, func(id peer.ID) (judge.Judgement, error) {
		return pool.Standing(members, id, a.controller.Admission(id)), nil
	}, nil
}

// serveAdmission tells a frontend what the indexers do not know about a peer. It does not name the followed indexes,
// because it is public.
func (a *Assigner) serveAdmission(w http.ResponseWriter, r *http.Request) {
	if !api.Method(w, r, http.MethodGet) {
		return
	}
	id, err := userinput.PeerID(r.PathValue("publisher"))
	if err != nil {
		api.Error(w, http.StatusBadRequest, userinput.Refusal("Cannot decode peer id", err))
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	api.JSON(w, http.StatusOK, a.controller.Admission(id))
}
