package e2e

import (
	"crypto/tls"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// This file has the subtests of TestServePool and TestServeAlone about authentication, auditing and secrets.

// testPrivateRoutes checks that the routes for members are not served on the ports that need no authentication.
func (p *threatPool) testPrivateRoutes(t *testing.T) {
	member := memberHTTP(t, p.primary.Dir)
	for _, route := range []struct{ method, service, path string }{
		{"GET", "", "/signpost/v1/roles"},
		{"GET", "", "/debug/pprof/"},
		{"POST", "", "/signpost/members"},
		{"PUT", "", "/signpost/v1/assigners"},                        // registers an assigner
		{"POST", "/signpost/find", "/signpost/v1/segments/postings"}, // copies the index
		{"GET", "/signpost/assigner", "/signpost/v1/pool"},           // carries the report of a frontend
		{"GET", "/signpost/pool", "/signpost/v1/intents"},
	} {
		full := route.service + route.path
		if status, _, err := ask(member, route.method, "https://"+p.primary.Pool+full, ""); err != nil || status == http.StatusNotFound {
			t.Errorf("%s: a member gets status %d and error %v, want an existing route", full, status, err)
		}
		for _, base := range []string{p.primary.HTTP, p.forward.HTTP, p.primary.Metrics, p.primary.Metrics + "/assigner"} {
			for _, path := range []string{route.path, full, "/announce/.." + route.path, "/announce/%2e%2e/%2e%2e/%2e%2e" + full} {
				status, body, err := ask(harness.Client, route.method, base+path, "")
				isMetrics := strings.HasPrefix(body, "# HELP")
				if err != nil || status != http.StatusNotFound && status != http.StatusMethodNotAllowed && !isMetrics {
					t.Errorf("%s %s%s: got status %d, %.100q and error %v, want no such route", route.method, base, path, status, body, err)
				}
			}
		}
	}
	for _, path := range []string{"/signpost/v1/line", "/signpost/v1/own/signpost/v1/line"} {
		status, _, err := ask(harness.Client, http.MethodGet, p.forward.HTTP+path, "")
		if err != nil || status != http.StatusUnauthorized && status != http.StatusNotFound {
			t.Errorf("%s: got status %d and error %v, want no multiplexed connection", path, status, err)
		}
	}
}

// strangerHTTP returns a client that trusts any server. If name is not empty, it has a certificate from its own certificate authority.
func strangerHTTP(t *testing.T, name string) *http.Client {
	authority := harness.NewAuthority(t, t.TempDir(), "stranger")
	if name != "" {
		authority.Issue(name)
	}
	c := authority.Client(name)
	c.Transport.(*http.Transport).TLSClientConfig.InsecureSkipVerify = true
	return c
}

func (p *threatPool) testCertificates(t *testing.T) {
	anonymous, untrusted, member := strangerHTTP(t, ""), strangerHTTP(t, "signpost member"), memberHTTP(t, p.forward.Dir)
	for _, path := range []string{
		"/signpost/v1/node", "/signpost/find/providers", "/signpost/ingest/health", "/signpost/assigner/health",
		"/signpost/operator/health", "/signpost/pool/health",
	} {
		url := "https://" + p.primary.Pool + path
		wantStatus(t, member, http.MethodGet, url, http.StatusOK)
		wantStatus(t, untrusted, http.MethodGet, url, http.StatusForbidden)
		if status, _, err := ask(anonymous, http.MethodGet, url, ""); err == nil {
			t.Errorf("%s without a certificate: got status %d, want a failed handshake", path, status)
		}
		if a, err := harness.Get("http://"+p.primary.Pool+path, ""); err == nil && a.Status != http.StatusBadRequest {
			t.Errorf("%s without TLS: got status %d, want a refusal", path, a.Status)
		}
	}
	wantStatus(t, untrusted, http.MethodPost, "https://"+p.primary.Pool+"/signpost/members", http.StatusForbidden)
}

func (p *threatPool) testOtherPages(t *testing.T) {
	page := harness.Spawn(t, p.dir, "page", "pool", "page", "--data", p.forward.Dir, "--listen", harness.AnyPort, "--json")
	var printed struct{ Page string }
	page.Await(0, "the URL of the page", func(line []byte) bool { return json.Unmarshal(line, &printed) == nil })
	own := strings.TrimSuffix(printed.Page, "/")
	for _, tc := range []struct {
		name, host string
		header     http.Header
		want       int
	}{
		{"the page itself", "", http.Header{"Origin": {own}}, http.StatusBadRequest}, // the assigner knows no such task
		{"another local port", "", http.Header{"Origin": {p.forward.HTTP}}, http.StatusForbidden},
		{"a page that hides its origin", "", http.Header{"Sec-Fetch-Site": {"same-site"}}, http.StatusForbidden},
		{"another site", "", http.Header{"Origin": {"https://other.example"}}, http.StatusForbidden},
		{"DNS rebinding", "other.example", http.Header{"Sec-Fetch-Site": {"same-origin"}}, http.StatusForbidden},
	} {
		req, err := http.NewRequest(http.MethodPost, own+"/signpost/v1/pool/tasks?kind=unknown", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Host, req.Header = tc.host, tc.header
		if a, err := harness.Do(req); err != nil || a.Status != tc.want {
			t.Errorf("%s: got status %d, %q and error %v, want status %d", tc.name, a.Status, a.Body, err, tc.want)
		}
	}
}

// testRefusedFeatures checks that an operator who asks for a feature that serve lacks gets an error.
func (p *threatPool) testRefusedFeatures(t *testing.T) {
	data, config := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "config.yaml")
	for name, value := range map[string]string{
		"admin-token-file": "callers", "client-ca": "ca.pem", "second-approval": "true", "insecure-admin": "true",
		"listen-admin": harness.AnyPort, "listen-relay": harness.AnyPort,
	} {
		wantFailure(t, "unknown flag --"+name, harness.ServeArgs(t, data, "--"+name+"="+value)...)
		if err := os.WriteFile(config, fmt.Appendf(nil, "serve:\n  %s: %s\n", name, value), 0o600); err != nil {
			t.Fatal(err)
		}
		wantFailure(t, name, harness.ServeArgs(t, data, "--config", config)...)
	}
	added := newCountingServer(t)
	wantFailure(t, "join with a token", "pool", "add", "--data", p.forward.Dir, "find="+added.URL, "ingest="+added.URL, "admin="+added.URL)
	if n := added.requests.Load(); n > 0 {
		t.Errorf("the address given to pool add has received %d requests, want none", n)
	}
}

func (p *threatPool) testAudit(t *testing.T) {
	replication := []string{"pool", "replication", p.content.ID.String(), "2"}
	for _, tc := range []struct {
		from         *harness.Served
		args         []string
		caller, path string
	}{
		{p.forward, []string{"store", "compact", "--admin", p.standby.Pool}, p.forward.ID, "compact"},
		{p.forward, replication, p.forward.ID, "replication"},
		{p.standby, append(replication, "--admin", p.forward.Pool), p.standby.ID + " via " + p.forward.ID, "replication"},
		{p.standby, []string{"pool", "rotate-token"}, p.standby.ID, "rotate"},
	} {
		harness.CommandOK(t, append(tc.args, "--data", tc.from.Dir)...)
		harness.Eventually(t, "the audit log names the caller", func() error {
			for _, s := range p.machines() {
				for line := range strings.Lines(fileText(t, s.Dir+".audit")) {
					var entry struct{ Caller, Path string }
					if json.Unmarshal([]byte(line), &entry) == nil && entry.Caller == tc.caller && strings.Contains(entry.Path, tc.path) {
						return nil
					}
				}
			}
			return fmt.Errorf("no entry for %q has the caller %q", tc.args, tc.caller)
		})
	}
}

func (p *threatPool) testLogLimit(t *testing.T) {
	count := func() int {
		text := fileText(t, p.standby.Stderr) // it includes the audit log
		return strings.Count(text, "TLS handshake error") + strings.Count(text, "/refused")
	}
	untrusted := strangerHTTP(t, "client")
	began, before := time.Now(), count()
	for range 200 {
		_, _ = harness.Get("http://"+p.standby.Pool, "") // testCertificates checks the response
		wantStatus(t, untrusted, http.MethodPut, "https://"+p.standby.Pool+"/refused", http.StatusForbidden)
	}
	if got, limit := count()-before, 51+int(5*time.Since(began).Seconds()); got == 0 || got > limit {
		t.Errorf("400 refused connections have added %d lines to the log, want 1 to %d", got, limit)
	}
}

func (p *threatPool) testFalseMember(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.TLS = &tls.Config{ClientAuth: tls.RequestClientCert, VerifyConnection: func(tls.ConnectionState) error {
		t.Error("the joining machine has completed a handshake with a server that is not a member")
		return nil
	}}
	server.StartTLS()
	defer server.Close()
	wantFailure(t, "not the pool port", harness.ServeArgs(t, t.TempDir(), "--join", harness.HostPort(server.URL),
		"--token-file", p.primary.TokenFile())...)
}

func (p *threatPool) testSecrets(t *testing.T) {
	token := strings.TrimSpace(fileText(t, p.primary.TokenFile()))
	indexSecret := hex.EncodeToString([]byte(fileText(t, p.primary.Dir, "index-secret")))
	tlsKey := fileText(t, harness.NewAuthority(t, t.TempDir(), "authority").Issue("server")[3])
	secrets := []string{"signpost-join-", strings.Split(tlsKey, "\n")[1]} // the prefix also matches earlier tokens
	outputs := make(map[string]string)
	for flag, value := range map[string]string{"--token-file": token, "--index-secret": indexSecret, "--tls-key": tlsKey} {
		args := harness.ServeArgs(t, t.TempDir(), flag, value)
		outputs["the error about "+flag] = wantFailure(t, flag, args...) + wantFailure(t, flag, append([]string{"config", "show"}, args...)...)
	}
	for _, s := range p.machines() {
		for _, name := range []string{"index-secret", "identity.key"} {
			secret := []byte(fileText(t, s.Dir, name))
			secrets = append(secrets, string(secret), fmt.Sprint(secret), hex.EncodeToString(secret), base64.RawStdEncoding.EncodeToString(secret))
		}
		outputs["the arguments and logs of "+s.Name] = fileText(t, s.Stderr) + fileText(t, s.Dir+".audit")
		outputs["the settings of "+s.Name] = harness.CommandOK(t, append([]string{"config", "show"}, s.Args...)...).Stdout
		outputs["pool list at "+s.Name] = harness.CommandOK(t, "pool", "list", "--json", "--data", s.Dir).Stdout
		outputs["the metrics of "+s.Name] = string(harness.MustGet(t, s.Metrics+"/metrics", "").Body)
	}
	for where, output := range outputs {
		for _, secret := range secrets {
			if strings.Contains(output, secret) {
				t.Errorf("%s: found the secret %q", where, secret)
			}
		}
	}
}

// testIndexSecret checks that the store's hashes are keyed with the secret that serve has created.
func (m *threatMachine) testIndexSecret(t *testing.T) {
	data, other := filepath.Join(m.dir, "data"), filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(other, make([]byte, 32), 0o600); err != nil {
		t.Fatal(err)
	}
	harness.CommandOK(t, "check", data)
	wantFailure(t, "another secret", "check", data, "--index-secret", other) // it also tries without a secret
	wantFailure(t, "secret", harness.ServeArgs(t, data, "--index-secret", other)...)
}

// testFalseExpectation claims that another pool expects a member at the address of an established index.
func (m *threatMachine) testFalseExpectation(t *testing.T) {
	s := m.start(t)
	conn, err := tls.Dial("tcp", s.Pool, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"http/1.1", "pool-member/other/index"}})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	harness.Eventually(t, "the machine logs the claim", func() error {
		if !strings.Contains(s.Log(), "expects a member at this address") {
			return errors.New(s.LogTail())
		}
		return nil
	})
	m.content.Want.MustFind(t, s.HTTP, "after the claim")
	s.Stop()
	m.content.Want.MustFind(t, m.start(t).HTTP, "after a restart")
}
