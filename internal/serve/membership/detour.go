package membership

import (
	"math/rand/v2"
	"net/http"
	"slices"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// If only the link between the active assigner's machine and another fails, that machine's indexer would miss announces, just when its
// frontend needs it in place of the unreachable indexer. A third machine therefore passes the announces on.

const (
	// detourPath is followed by the ID of the receiving machine, and announcePath.
	detourPath   = "/signpost/detour/"
	announcePath = "/announce"
)

// detour implements host.Host.Detour.
func (m *Member) detour(announceURL string) (via string, linkFails bool) {
	others := m.Directory().others(m.id)
	i := slices.IndexFunc(others, func(other Machine) bool { return other.URL(Ingest)+announcePath == announceURL })
	if i < 0 {
		return "", false
	}
	target := others[i].ID
	others = slices.DeleteFunc(others, func(other Machine) bool { return other.ID == target || m.contacts.isFailing(other.ID) })
	if len(others) == 0 {
		return "", false
	}
	return others[rand.N(len(others))].URL(detourPath) + target.String() + announcePath, m.contacts.isFailing(target)
}

// serveDetour passes an announce to the indexer of a listed machine.
func (m *Member) serveDetour(w http.ResponseWriter, r *http.Request) {
	id, err := userinput.PeerID(r.PathValue("machine"))
	target, listed := m.Directory().Machine(id)
	if err != nil || !listed {
		api.Error(w, http.StatusNotFound, "the pool has no such machine")
		return
	}
	r = r.Clone(r.Context())
	r.URL.Path, r.URL.RawPath = announcePath, ""
	r.Body = http.MaxBytesReader(w, r.Body, message.MaxMessageBytes)
	if err := (forwarder{m, Ingest}).proxy(w, r, target, false); err != nil {
		api.Error(w, http.StatusBadGateway, "the indexer has not responded: "+err.Error())
	}
}
