package fallback

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/signpost-index/signpost/api/find"
)

func TestMissOfAnIncompleteIndexIsInconclusive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix := newIndex(t, Config{Lacks: func() bool { return true }})
		ix.add("ours", record("local"))
		for _, target := range append(lookupPaths("absent"),
			"/cid/"+cidOf("absent")+"?fallback=false",
			"/cid/"+cidOf("ours")+"?provider="+provider("remote").String(),
			"/routing/v1/peers/"+provider("remote").String(),
		) {
			header := ix.expect(t, target, 503, "").Header()
			if header.Get("Cache-Control") != "no-store" || header.Get(find.HeaderPartial) != "incomplete" {
				t.Errorf("%s: got the header %v, want an uncacheable, partial response", target, header)
			}
		}
		ix.expect(t, "/?q="+cidOf("absent"), 503, "")
		if w := ix.do(http.MethodPost, "/cid", strings.NewReader(`{"Cids":["`+cidOf("absent")+`"]}`)); w.Code != 503 {
			t.Errorf("a batch of misses: got status %d, want 503", w.Code)
		}
		if b := ix.batch(t, "ours", "absent"); len(b.MultihashResults) != 1 || len(b.Unknown) != 1 {
			t.Errorf("got the batch %+v, want one hit and one unknown key", b)
		}
		if got := ix.expect(t, "/cid/"+cidOf("ours"), 200, "").Header().Get(find.HeaderPartial); got != "" {
			t.Errorf("a hit is marked as partial: %s", got)
		}

		downstream := newIndex(t, Config{})
		downstream.fallBackTo(t, ix.ServeHTTP)
		downstream.expect(t, "/cid/"+cidOf("absent"), 503, "")
		downstream.expect(t, "/cid/"+cidOf("ours"), 200, fromOther)

		ix.fallBackTo(t, newIndex(t, Config{}).ServeHTTP)
		ix.expect(t, "/cid/"+cidOf("absent"), 404, "")
	})
}
