package interop

import (
	"net/http"
	"testing"
)

func TestMeteringCountsReplicasOnce(t *testing.T) {
	t.Parallel()
	_, first := startIndexer(t, "none", "--assigned-only")
	_, second := startIndexer(t, "none", "--assigned-only")
	file := poolFile(t, first.member(), second.member())
	_, assigner := startDaemon(t, "assigner", "--listen", "127.0.0.1:0", "--listen-p2p", "none", "--listen-admin", "none",
		"--pool", file, "--poll-interval", "200ms", "--replication", "2")
	_, frontend := startDaemon(t, "frontend", "--listen", "127.0.0.1:0", "--pool", file)
	pub := startAnnouncing(t, assigner.HTTP)
	head := pub.put("metered", multihashes("metered", 30), overBitswap)
	waitIndexed(t, findClient(t, first.Find), pub.id, head)
	waitIndexed(t, findClient(t, second.Find), pub.id, head)

	type provider struct {
		ProviderID         string
		Multihashes, Slots int
	}
	want := provider{pub.id.String(), 30, 30}
	var all struct {
		Totals    struct{ Active struct{ Entries, Slots int } }
		Providers []provider
	}
	getJSON(t, frontend.HTTP+"/metering/providers", &all)
	if len(all.Providers) != 1 || all.Providers[0] != want || all.Totals.Active.Entries != 30 || all.Totals.Active.Slots != 30 {
		t.Errorf("got %+v, want only %+v", all, want)
	}
	for _, base := range []string{frontend.HTTP, first.Find, first.Admin} {
		var one provider
		getJSON(t, base+"/metering/providers/"+pub.id.String(), &one)
		if one != want {
			t.Errorf("%s: got %+v, want %+v", base, one, want)
		}
		for id, wantStatus := range map[string]int{first.ID: http.StatusNoContent, "nonsense": http.StatusBadRequest} {
			if status, _ := ask(t, http.MethodGet, base+"/metering/providers/"+id, nil); status != wantStatus {
				t.Errorf("%s, provider %s: got %d, want %d", base, id, status, wantStatus)
			}
		}
	}
}
