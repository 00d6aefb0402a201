package indexer

import (
	"net/http"
	"strconv"
	"testing"
)

func TestSyncStopsAtAdcid(t *testing.T) {
	t.Parallel()
	contexts := []string{"0", "1", "2", "3", "4"}
	for name, c := range map[string]struct {
		stop  int // index of the advertisement that the adcid query parameter names
		query string
		gap   bool // if set, an earlier sync has failed to fetch the advertisement at index stop
		want  []string
	}{
		"middle":        {stop: 1, want: contexts[2:]},
		"head":          {stop: 4},
		"smaller depth": {stop: 1, query: "&depth=2", want: contexts[3:]},
		"larger depth":  {stop: 2, query: "&depth=4", want: contexts[3:]},
		"resync":        {stop: 1, query: "&resync=true", want: contexts[2:]},
		"gap":           {stop: 3, gap: true, want: contexts[4:]},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n, a := startNode(t, nil), newAuthor(t)
			for _, context := range contexts {
				a.publish(context, "metadata")
			}
			if c.gap {
				a.lost.Store(a.ads[c.stop].String(), true)
				if err := n.ix.ingester.Notify(a.info, a.head); err != nil {
					t.Fatal(err)
				}
				n.awaitContext("4")
			}
			sync := func(query string, want int) {
				t.Helper()
				url := n.admin + "/ingest/sync/" + a.info.ID.String() + "?" + query
				if status, _, body := n.call(http.MethodPost, url, strconv.Quote(a.info.Addrs[0].String())); status != want {
					t.Fatalf("%s: got %d %s, want %d", query, status, body, want)
				}
			}
			sync("adcid=nonsense", http.StatusBadRequest)
			sync("adcid="+a.ads[c.stop].String()+c.query, http.StatusAccepted)
			n.eventually("the sync is complete", func() bool {
				return n.ix.store.ProgressSummary(a.info.ID).Mark.Ad == a.head && len(n.ix.ingester.Syncing()) == 0
			})
			want := make(map[string]string)
			for _, context := range c.want {
				want[context] = "metadata"
			}
			n.wantFound(want, contexts...)
		})
	}
}
