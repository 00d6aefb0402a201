package redirect

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestRequestArrivesOrFails(t *testing.T) {
	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %s %s", r.Method, r.Header.Get("Content-Type"), body)
	}))
	defer echo.Close()
	for _, test := range []struct {
		status  int
		path    string
		wantErr error
	}{
		{http.StatusMovedPermanently, "/announce", nil},
		{http.StatusFound, "/ingest/announce", nil},
		{http.StatusPermanentRedirect, "/other", nil},
		{http.StatusMovedPermanently, "/", ErrElsewhere},
		{http.StatusSeeOther, "/login", ErrElsewhere},
	} {
		proxy := httptest.NewServer(http.RedirectHandler(echo.URL+test.path, test.status))
		defer proxy.Close()
		req, err := http.NewRequest(http.MethodPut, proxy.URL+"/announce", strings.NewReader("head"))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", "text/plain")
		resp, err := Do(proxy.Client(), req)
		if !errors.Is(err, test.wantErr) {
			t.Errorf("status %d to %s: got the error %v, want %v", test.status, test.path, err, test.wantErr)
		}
		if err != nil {
			continue
		}
		defer resp.Body.Close()
		if got, _ := io.ReadAll(resp.Body); string(got) != "PUT text/plain head" {
			t.Errorf("status %d to %s: the server got %q", test.status, test.path, got)
		}
	}
}
