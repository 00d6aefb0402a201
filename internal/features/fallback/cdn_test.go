package fallback

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api"
)

// cdn is a cache that tells requests apart only by their path, in lower case, and by Accept. It keeps hits forever.
type cdn struct {
	origin http.Handler
	stored sync.Map
}

type storedResponse struct {
	*httptest.ResponseRecorder
	at time.Time
}

const cdnMissLifetime = 5 * time.Minute

func (c *cdn) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key := strings.ToLower(r.URL.Path) + r.Header.Get("Accept")
	value, _ := c.stored.Load(key)
	resp, ok := value.(storedResponse)
	if ok && (resp.Code == http.StatusOK || time.Since(resp.at) < cdnMissLifetime) {
		w.Header().Set("Age", strconv.Itoa(int(time.Since(resp.at).Seconds())))
	} else {
		resp = storedResponse{httptest.NewRecorder(), time.Now()}
		c.origin.ServeHTTP(resp, r)
		if r.Context().Err() == nil {
			c.stored.Store(key, resp)
		}
	}
	maps.Copy(w.Header(), resp.Header())
	w.WriteHeader(resp.Code)
	_, _ = w.Write(resp.Body.Bytes())
}

// behindCDN returns an index whose fallback is behind a CDN. The origin fails during the second minute, while clients keep looking up
// many keys that the CDN has.
func behindCDN(t *testing.T, outage http.Handler) *index {
	const popularKeys = 7000 // each is looked up again after it has left the index's own cache
	ix, other := newPair(t, Config{})
	for n := range popularKeys {
		other.add(n, record(strconv.Itoa(n)))
	}
	cache := &cdn{origin: delayed(200*time.Millisecond, during(time.Minute, other, during(2*time.Minute, outage, other)))}
	for n := range popularKeys {
		r := httptest.NewRequest(http.MethodGet, "/multihash/"+hash(n).B58String(), nil)
		r.Header.Set("Accept", api.MediaNDJSON+", "+api.MediaJSON)
		resp := storedResponse{httptest.NewRecorder(), time.Now()}
		other.ServeHTTP(resp, r)
		cache.stored.Store(strings.ToLower(r.URL.Path)+r.Header.Get("Accept"), resp)
	}
	ix.fallBackTo(t, cache.ServeHTTP)
	go func() {
		for n, start := 0, time.Now(); time.Since(start) < 2*time.Minute && t.Context().Err() == nil; n++ {
			ix.do(http.MethodGet, "/cid/"+cidOf(n%popularKeys), nil)
			time.Sleep(10 * time.Millisecond)
		}
	}()
	return ix
}

func TestCDNDoesNotHideLostContent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix := behindCDN(t, newIndex(t, Config{}))
		for range 7 {
			ix.do(http.MethodGet, "/cid/"+cidOf("absent"), nil)
			time.Sleep(10 * time.Second)
		}
		ix.expect(t, "/cid/"+cidOf("theirs"), 503, "")
		if got := ix.warning(); !strings.Contains(got, "recently found") {
			t.Errorf("got the warning %q, want one about the lost keys", got)
		}

		time.Sleep(3 * time.Minute) // the origin has recovered, but the CDN has kept the wrong 404
		ix.expect(t, "/cid/"+cidOf("theirs"), 503, "")
		ix.expect(t, "/cid/"+cidOf("new"), 404, "")
		time.Sleep(time.Minute)
		ix.expect(t, "/cid/"+cidOf("new"), 404, "")
		time.Sleep(cdnMissLifetime)
		ix.expect(t, "/cid/"+cidOf("theirs"), 200, fromOther)
	})
}

func TestCDNDoesNotHideAnUnresponsiveIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix := behindCDN(t, delayed(time.Hour, nil))
		time.Sleep(time.Minute)
		ix.expect(t, "/cid/"+cidOf("first"), 503, "")
		time.Sleep(10 * time.Second)
		for n := range 20 {
			start := time.Now()
			ix.expect(t, "/cid/"+cidOf(-n-1), 503, "")
			if took := time.Since(start); took > 0 {
				t.Errorf("a miss waited for %v, want no wait", took)
			}
			time.Sleep(time.Second)
		}
		time.Sleep(time.Minute)
	})
}

func TestBrowserDoesNotWaitForASlowIndexAfterALocalHit(t *testing.T) {
	for _, header := range []string{"Origin", "Sec-Fetch-Site"} {
		synctest.Test(t, func(t *testing.T) {
			ix, other := newPair(t, Config{})
			ix.merge = true
			ix.fallBackTo(t, delayed(8*time.Second, other))
			for _, target := range lookupPaths("ours") {
				r, w := httptest.NewRequest(http.MethodGet, target, nil), httptest.NewRecorder()
				r.Header.Set("Accept", api.MediaNDJSON)
				r.Header.Set(header, "any")
				start := time.Now()
				ix.ServeHTTP(w, r)
				expectProviders(t, w.Body.String(), 1, 0)
				if took, partial := time.Since(start), w.Result().Header.Get("X-Signpost-Partial"); took > briefWait || partial == "" {
					t.Errorf("%s with %s: got a response after %v with the header %q, want a prompt partial one", target, header, took, partial)
				}
			}
		})
	}
}
