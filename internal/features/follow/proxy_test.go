package follow

import (
	"context"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// handlerTransport serves requests without a network, so that it works in virtual time.
type handlerTransport http.HandlerFunc

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h(w, r.Clone(r.Context()))
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	resp := w.Result()
	resp.Request = r
	return resp, nil
}

// proxy handles a request for the feed on behalf of an index.
type proxy func(w http.ResponseWriter, r *http.Request, index http.Handler)

// cachingProxy keeps responses forever, and omits the given headers from them.
func cachingProxy(key func(*http.Request) string, omit ...string) proxy {
	cache := make(map[string]*httptest.ResponseRecorder)
	return func(w http.ResponseWriter, r *http.Request, index http.Handler) {
		if cache[key(r)] == nil {
			cache[key(r)] = httptest.NewRecorder()
			index.ServeHTTP(cache[key(r)], r)
		}
		maps.Copy(w.Header(), cache[key(r)].Header())
		for _, name := range omit {
			w.Header().Del(name)
		}
		_, _ = w.Write(cache[key(r)].Body.Bytes())
	}
}

// cuttingProxy responds with a status and no body if the index takes more than five seconds.
func cuttingProxy(status int) proxy {
	return func(w http.ResponseWriter, r *http.Request, index http.Handler) {
		ctx, cancel := context.WithTimeout(r.Context(), 5*time.Second)
		defer cancel()
		response := httptest.NewRecorder()
		index.ServeHTTP(response, r.WithContext(ctx))
		if ctx.Err() != nil {
			w.WriteHeader(status)
			return
		}
		maps.Copy(w.Header(), response.Header())
		_, _ = w.Write(response.Body.Bytes())
	}
}

func TestFeedBehindAProxy(t *testing.T) {
	byURL := func(r *http.Request) string { return r.URL.String() }
	byPath := func(r *http.Request) string { return r.URL.Path }
	const live, polled = 2 * time.Second, 2 * DefaultInterval
	for name, c := range map[string]struct {
		proxy  proxy
		within time.Duration
	}{
		"caches by URL":               {cachingProxy(byURL), live},
		"caches by path":              {cachingProxy(byPath), polled},
		"strips the echo":             {cachingProxy(byURL, "X-Signpost-Query"), live},
		"caches by path with no echo": {cachingProxy(byPath, "X-Signpost-Query"), polled},
		"strips the cursor":           {cachingProxy(byURL, cursorHeader), polled},
		"cuts with 504":               {cuttingProxy(http.StatusGatewayTimeout), polled},
		"cuts with 408":               {cuttingProxy(http.StatusRequestTimeout), polled},
		"cuts with an empty 200":      {cuttingProxy(http.StatusOK), polled},
		"never responds":              {func(_ http.ResponseWriter, r *http.Request, _ http.Handler) { <-r.Context().Done() }, polled},
		"strips the query": {func(w http.ResponseWriter, r *http.Request, index http.Handler) {
			r.URL.RawQuery = ""
			index.ServeHTTP(w, r)
		}, polled},
		"serves the changes for another follower": {func(w http.ResponseWriter, r *http.Request, index http.Handler) {
			current := httptest.NewRecorder()
			index.ServeHTTP(current, r)
			r.URL.RawQuery = "after=" + current.Header().Get(cursorHeader)
			index.ServeHTTP(w, r)
		}, polled},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld()
				w.publish(0, 1)
				index := NewFeed(w.providers).Handler(w)
				f, err := New(Config{URLs: []string{"http://index.invalid"}, Site: w, Head: w.head})
				if err != nil {
					t.Fatal(err)
				}
				var requests atomic.Int64
				f.sources[0].http.Transport = handlerTransport(func(rw http.ResponseWriter, r *http.Request) {
					requests.Add(1)
					if r.URL.Path == FeedPath {
						c.proxy(rw, r, index)
					} else {
						index.ServeHTTP(rw, r)
					}
				})
				go f.Run(t.Context())
				start := time.Now()
				for n := 1; n <= 10; n++ {
					for range 100 {
						time.Sleep(time.Second)
						if problem := f.Status()[0].Error; problem != "" {
							t.Fatalf("got the error %q, want none because the provider list works", problem)
						}
					}
					w.publish(n, 1)
					time.Sleep(c.within)
					if !w.has(n, 1) {
						t.Fatalf("change %d has not arrived within %v", n, c.within)
					}
				}
				if rate := float64(requests.Load()) / time.Since(start).Minutes(); rate > 10 {
					t.Errorf("got %.0f requests per minute, want at most 10", rate)
				}
			})
		})
	}
}
