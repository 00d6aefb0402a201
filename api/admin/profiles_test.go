package admin

import (
	"net/http"
	"net/http/httptest"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/internal/testutil/ownertest"
)

func TestContentionIsSampledOnlyDuringProfiles(t *testing.T) {
	sampling := func() bool { return runtime.SetMutexProfileFraction(-1) > 0 }
	if sampling() {
		t.Skip("the test binary collects its own mutex profile")
	}
	synctest.Test(t, func(t *testing.T) {
		handler := NewHandler(&fake{}, HandlerConfig{Pprof: true})
		var requests sync.WaitGroup
		for _, profile := range []string{"block?seconds=1", "mutex?seconds=3"} {
			requests.Go(func() {
				w := httptest.NewRecorder()
				handler.ServeHTTP(w, ownertest.NewRequest(http.MethodGet, "http://localhost/debug/pprof/"+profile, nil))
				if w.Code != http.StatusOK {
					t.Errorf("%s: got status %d and %q, want 200", profile, w.Code, w.Body)
				}
			})
		}
		time.Sleep(2 * time.Second)
		during := sampling()
		requests.Wait()
		if after := sampling(); !during || after {
			t.Errorf("sampling is %v during the longer profile and %v after it, want true and false", during, after)
		}
	})
}
