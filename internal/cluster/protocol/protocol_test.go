package protocol_test

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
	"github.com/signpost-index/signpost/internal/network/host"
)

const remedy = "stop all machines, upgrade all, and start all"

func respond(status int, header http.Header) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		for name, values := range header {
			w.Header()[name] = values
		}
		w.WriteHeader(status)
	})
}

func TestMembersRefuseServersOfOtherReleases(t *testing.T) {
	for _, test := range []struct {
		name, path string
		server     http.Handler
		refused    bool
	}{
		{"same number", "/signpost/v1/roles", protocol.Handler(respond(200, nil)), false},
		{"another number", "/multihash/x", respond(404, http.Header{protocol.Header: {"0"}}), true},
		{"report without a number", "/signpost/v1/roles", respond(200, nil), true},
		{"report below a base URL", "/base/signpost/v1/coverage", respond(200, nil), true},
		{"directory without a number", "/signpost/members", respond(200, nil), true},
		{"miss of a member without a number", "/multihash/x", respond(404, http.Header{protocol.ProcessHeader: {"p"}}), true},
		{"miss of storetheindex", "/multihash/x", respond(404, nil), false},
		{"status of storetheindex", "/status", respond(200, nil), false},
		{"route that storetheindex lacks", "/signpost/v1/node", respond(404, nil), false},
		{"error of a proxy", "/signpost/v1/node", respond(502, nil), false},
	} {
		server := httptest.NewServer(test.server)
		resp, err := httpclients.Member(host.Host{}).Get(server.URL + test.path)
		if err == nil {
			resp.Body.Close()
		}
		server.Close()
		refused := errors.Is(err, protocol.ErrMismatch) && strings.Contains(err.Error(), remedy)
		if refused != test.refused || !refused && err != nil {
			t.Errorf("%s: got the error %v, want a mismatch: %v", test.name, err, test.refused)
		}
	}
}

func TestServersRefuseMembersOfOtherReleases(t *testing.T) {
	for _, test := range []struct {
		name, path, agent, number string
		refused                   bool
	}{
		{"same number", "/signpost/v1/roles", protocol.UserAgent, protocol.Number, false},
		{"another number", "/signpost/v1/roles/release", protocol.UserAgent, "0", true},
		{"assigner without a number", "/signpost/v1/roles", protocol.UserAgent, "", true},
		{"frontend without a number", "/signpost/v1/pool", protocol.UserAgent, "", true},
		{"copy without a number", "/signpost/v1/copy", "Go-http-client/1.1", "", true},
		{"machine without a number", "/signpost/members", protocol.UserAgent, "", true},
		{"another number behind a proxy", "/signpost/v1/roles/release", "proxy", "0", true},
		{"script", "/signpost/v1/pool", "curl/8", "", false},
		{"assigner of storetheindex", "/ingest/assigned", "Go-http-client/1.1", "", false},
		{"lookup by another release", "/multihash/x", protocol.UserAgent, "0", false},
	} {
		req := httptest.NewRequest(http.MethodGet, test.path, nil)
		req.Header.Set("User-Agent", test.agent)
		if test.number != "" {
			req.Header.Set(protocol.Header, test.number)
		}
		w := httptest.NewRecorder()
		routes := http.NewServeMux()
		routes.Handle("/", respond(200, nil))
		routes.Handle("/signpost/v1/copy", protocol.Require(respond(200, nil)))
		protocol.Handler(routes).ServeHTTP(w, req)
		body, _ := io.ReadAll(w.Body)
		refused := w.Code == http.StatusServiceUnavailable && strings.Contains(string(body), remedy)
		if refused != test.refused || !refused && w.Code != http.StatusOK {
			t.Errorf("%s: got status %d with %q, want a refusal: %v", test.name, w.Code, body, test.refused)
		}
	}
}
