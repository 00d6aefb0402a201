package poolpage

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
)

func TestPageListsTheLargestProviders(t *testing.T) {
	large, small := newID(t), newID(t)
	largest := []admin.ProviderSize{
		{Provider: large, Entries: 9000, Share: 0.9},
		{Provider: small, Entries: 1000, Share: 0.1},
	}
	w := httptest.NewRecorder()
	Handler(Config{Access: Operate, Pool: func() *Pool { return new(Pool) }, Largest: func() []admin.ProviderSize { return largest }}).
		ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	want := regexp.MustCompile(`(?s)Largest providers.*` + large.String() + `.*9,000.*90 %.*` + small.String() + `.*</html>`)
	if !want.MatchString(w.Body.String()) {
		t.Errorf("got a page that does not match %s:\n%s", want, w.Body)
	}
}
