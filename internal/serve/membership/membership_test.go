package membership

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// testMachine is a running Member on loopback.
type testMachine struct {
	*Member
	stop func() error // returns the result of Run
}

func testConfig(t *testing.T) Config {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	dir := filepath.Join(t.TempDir(), "data")
	return Config{
		Dir: dir, SecretFile: filepath.Join(dir, "index-secret"), Listener: ln, Indexer: true, Assigner: true,
		LostAfter: 2 * time.Second, Log: slog.New(slog.DiscardHandler),
	}
}

func start(t *testing.T, cfg Config) *testMachine {
	t.Helper()
	m, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	for _, service := range []Service{Find, Admin} {
		m.points[service].Mount(http.NotFoundHandler())
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- m.Run(ctx) }()
	stop := sync.OnceValue(func() error {
		cancel()
		return errors.Join(<-ended, m.Close())
	})
	t.Cleanup(func() { _ = stop() })
	<-m.Registered()
	m.exchangeWithAll(ctx, m.Directory().others(m.id))
	return &testMachine{m, stop}
}

// joining returns the configuration of a new machine with a copy of m's current token.
func (m *testMachine) joining(t *testing.T) Config {
	t.Helper()
	cfg := testConfig(t)
	cfg.Join, cfg.TokenFile = []string{m.Self().Address}, filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(cfg.TokenFile, []byte(m.Directory().token.text()), 0o600); err != nil {
		t.Fatal(err)
	}
	return cfg
}

// restarted returns the configuration with which m starts again, at another port.
func (m *testMachine) restarted(t *testing.T) Config {
	cfg := m.cfg
	cfg.Listener = testConfig(t).Listener
	return cfg
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out: %s", what)
		}
	}
}

func TestAssignerRolesMoveToTheSurvivors(t *testing.T) {
	t.Parallel()
	first := start(t, testConfig(t))
	second := start(t, first.joining(t))
	await(t, "the second machine is the standby", func() bool { return first.Directory().Assigners == Assigners{first.id, second.id} })
	third := start(t, second.joining(t))
	_ = first.stop()
	want := Assigners{second.id, third.id}
	await(t, "the roles move", func() bool { return second.Directory().Assigners == want && third.Directory().Assigners == want })

	returned := start(t, first.restarted(t))
	if got := returned.Directory().Assigners; got != want {
		t.Errorf("the former primary starts with the assigners %v, want %v", got, want)
	}
}

func TestRotationLocksOutARemovedMachine(t *testing.T) {
	t.Parallel()
	first := start(t, testConfig(t))
	removed, offline := start(t, first.joining(t)), start(t, first.joining(t))
	withOldToken := first.joining(t)
	_ = offline.stop()
	if err := first.Remove(t.Context(), removed.Self().URL(Admin)); err != nil {
		t.Fatal(err)
	}
	// The removed machine must be rejected even though it still has an open connection.
	if _, err := removed.exchange(t.Context(), first.Self().Address, request{}); !errors.Is(err, ErrRemoved) {
		t.Errorf("a request of the removed machine: got %v, want %v", err, ErrRemoved)
	}
	client, err := NewClient(first.cfg.Dir)
	if err != nil {
		t.Fatal(err)
	}
	defer client.HTTP.CloseIdleConnections()
	result, err := client.RotateToken(t.Context())
	if err != nil || len(result.Accepted) != 2 || len(result.Unreached) != 1 {
		t.Fatalf("got %+v and %v, want two machines of which one is unreached", result, err)
	}
	current := first.Directory().token
	if removed.Directory().token == current {
		t.Error("the removed machine has the new token")
	}
	if _, err := Open(t.Context(), withOldToken); !errors.Is(err, errNewerToken) {
		t.Errorf("a join with the old token: got %v, want %v", err, errNewerToken)
	}

	returned := start(t, offline.restarted(t))
	if saved, err := readToken(filepath.Join(returned.cfg.Dir, TokenFile)); err != nil || saved != current {
		t.Errorf("the machine that was down has saved %v (%v), want %v", saved, err, current)
	}
	start(t, returned.joining(t))
}

func TestPoolPortRejectsUnauthenticatedClients(t *testing.T) {
	t.Parallel()
	member := start(t, testConfig(t))
	for _, service := range []Service{Ingest, Assigner, Operator} {
		member.points[service].Mount(http.NotFoundHandler())
	}
	present := func(issuer token) []tls.Certificate {
		certificate, err := newTestCredentials(t, issuer).certificate()
		if err != nil {
			t.Fatal(err)
		}
		return []tls.Certificate{*certificate}
	}
	own := member.Directory().token
	guessed := own
	guessed.Secret[0]++
	for name, tc := range map[string]struct {
		certificates []tls.Certificate
		status       int // the expected HTTP status, or 0 if the TLS handshake must fail
	}{
		"no certificate":  {nil, 0},
		"another pool":    {present(newToken()), http.StatusForbidden},
		"a guessed token": {present(guessed), http.StatusForbidden},
		"the token":       {present(own), http.StatusNotFound},
	} {
		client := &http.Client{Transport: &http.Transport{
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true, Certificates: tc.certificates}, DisableKeepAlives: true,
		}}
		for _, service := range []Service{Admin, Find, Ingest, Assigner, Operator, Pool} {
			status := 0
			if resp, err := client.Get(member.Self().URL(service) + "/health"); err == nil {
				status = resp.StatusCode
				_ = resp.Body.Close()
			}
			if status != tc.status {
				t.Errorf("%s, at %q: got status %d, want %d", name, service, status, tc.status)
			}
		}
	}
}

func newTestCredentials(t *testing.T, issuer token) *credentials {
	t.Helper()
	key, _, keyErr := readIdentity("")
	d, err := parseDirectory(tokenEntries(issuer))
	if err := errors.Join(keyErr, err); err != nil {
		t.Fatal(err)
	}
	c, err := newCredentials(key, func() *Directory { return d })
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// handshake runs a TLS handshake over an in-memory connection. It returns the server's connection state, and the error of each end.
func handshake(client, server *tls.Config) (seen tls.ConnectionState, clientErr, serverErr error) {
	near, far := net.Pipe()
	var dialing sync.WaitGroup
	dialing.Go(func() {
		defer near.Close()
		// The pipe is unbuffered, and both ends may be writing when one of them rejects the handshake. The deadline ends that deadlock.
		_ = near.SetDeadline(time.Now().Add(time.Second))
		conn := tls.Client(near, client)
		if clientErr = conn.Handshake(); clientErr == nil {
			_, _ = io.Copy(io.Discard, conn)
		}
	})
	conn := tls.Server(far, server)
	serverErr = conn.Handshake()
	_ = far.Close()
	dialing.Wait()
	return conn.ConnectionState(), clientErr, serverErr
}

func TestJoinVerifiesThePoolFirst(t *testing.T) {
	genuine := newToken()
	guessed := genuine
	guessed.Secret[0]++
	seen, err, _ := handshake(newTestCredentials(t, genuine).clientConfig(), newTestCredentials(t, guessed).serverConfig())
	if !errors.Is(err, errWrongToken) || len(seen.PeerCertificates) > 0 {
		t.Errorf("got %v, and the false pool has received %d certificates; want %v and none", err, len(seen.PeerCertificates), errWrongToken)
	}
}

func TestCertificatesAreRenewedAcrossTheirExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := newToken()
		client, server := newTestCredentials(t, pool), newTestCredentials(t, pool)
		early, clientErr, serverErr := handshake(client.clientConfig(), server.serverConfig())
		if err := errors.Join(clientErr, serverErr); err != nil {
			t.Fatal(err)
		}
		expired := client.current
		time.Sleep(time.Until(early.PeerCertificates[0].NotAfter) + time.Hour)

		late, clientErr, serverErr := handshake(client.clientConfig(), server.serverConfig())
		if err := errors.Join(clientErr, serverErr, server.accept(&late)); err != nil {
			t.Errorf("a connection after the expiry: %v", err)
		}
		if err := server.accept(&early); err != nil {
			t.Errorf("a connection from before the expiry: %v", err)
		}
		stale := client.clientConfig()
		stale.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return expired, nil }
		if _, _, err := handshake(stale, server.serverConfig()); !errors.Is(err, errClockSkew) {
			t.Errorf("a connection with the expired certificate: got %v, want %v", err, errClockSkew)
		}
	})
}

func TestSettingsOutliveTheirMachine(t *testing.T) {
	t.Parallel()
	setting := func(cfg Config, value string) Config {
		cfg.Settings = map[string]json.RawMessage{"follow": json.RawMessage(value)}
		if value == "" {
			cfg.Settings = nil
		}
		return cfg
	}
	check := func(when string, m *testMachine, want string) {
		t.Helper()
		if got := string(m.Directory().Settings["follow"]); got != want {
			t.Errorf("%s: the setting is %q, want %q", when, got, want)
		}
	}
	first := start(t, setting(testConfig(t), "1"))
	second := start(t, setting(first.joining(t), "2"))
	check("after a later change", first, "2")
	_ = first.stop()
	first = start(t, first.restarted(t))
	check("after a restart without a change", first, "2")
	_ = second.stop()
	second = start(t, setting(second.restarted(t), ""))
	check("after the flag is deleted", first, "1")
	if err := second.Remove(t.Context(), first.Self().URL(Admin)); err != nil {
		t.Fatal(err)
	}
	check("after the machine is removed", second, "1")
}

func TestClaim(t *testing.T) {
	// Machines with upper-case IDs run only an assigner, machine i runs only an indexer, and the others run both.
	d := &Directory{Machines: []Machine{
		{ID: "X", Assigner: true}, {ID: "Y", Assigner: true}, {ID: "Z", Assigner: true},
		{ID: "a", Assigner: true, Indexer: true}, {ID: "b", Assigner: true, Indexer: true}, {ID: "c", Assigner: true, Indexer: true},
		{ID: "i", Indexer: true},
	}}
	for _, tc := range []struct{ current, lost, self, want string }{
		{"ab", "", "c", "ab"},
		{"a", "", "c", "ac"},
		{"a", "", "i", "a"},
		{"ab", "b", "c", "ac"},
		{"ab", "b", "a", "ab"},
		{"ab", "a", "c", "ab"},
		{"ab", "a", "b", "b"},
		{"ab", "ab", "c", "c"},
		{"ab", "", "X", "Xa"},
		{"Xa", "", "Y", "XY"},
		{"XY", "", "Z", "XY"},
		{"XY", "Y", "a", "Xa"},
	} {
		d.Assigners = Assigners{peer.ID(tc.current[:1]), peer.ID(tc.current[1:])}
		self, _ := d.Machine(peer.ID(tc.self))
		claim := d.claim(self, func(id peer.ID) bool { return strings.Contains(tc.lost, string(id)) })
		if got := string(claim.Primary + claim.Standby); got != tc.want {
			t.Errorf("assigners %q, lost %q: %s claims %q, want %q", tc.current, tc.lost, tc.self, got, tc.want)
		}
	}
}

func TestContactsRelyOnOtherMachines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c contacts
		c.note("assigner", response{}, time.Now())
		time.Sleep(time.Minute)
		if got := c.silentFor("assigner"); got != time.Minute {
			t.Errorf("after a minute of failures, it is silent for %v", got)
		}
		c.note("other", response{ID: "other", Silence: []silence{{"assigner", 2}}}, time.Now())
		if got := c.silentFor("assigner"); got != 2*time.Second {
			t.Errorf("another machine reached it 2s ago, but it is silent for %v", got)
		}
	})
}

func TestReadTokenAcceptsWhatPastingAdds(t *testing.T) {
	want := newToken()
	text := want.text()
	for content, valid := range map[string]bool{
		text + "\r\n":                   true,
		"\ufeff  " + text + "\n\n":      true,
		`"` + text + `"`:                true,
		strings.ToUpper(text):           true,
		text[:60] + "\n" + text[60:]:    true,
		"":                              false,
		text[:len(text)-2]:              false,
		text[:30] + "0" + text[31:]:     false,
		text + "\n" + newToken().text(): false,
	} {
		path := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := readToken(path)
		if valid && (err != nil || got != want) || !valid && (err == nil || strings.Contains(err.Error(), text[len(tokenPrefix):50])) {
			t.Errorf("%q: got %v and %v", content, got, err)
		}
	}
}

func TestParseAddress(t *testing.T) {
	for text, want := range map[string]string{
		"10.0.0.1":               "10.0.0.1:3002",
		" First.example:4000 ":   "first.example:4000",
		"https://10.0.0.1:3002/": "10.0.0.1:3002",
		"fd00::1":                "[fd00::1]:3002",
		"[fd00::1]:4000":         "[fd00::1]:4000",
		":3002":                  "",
		"0.0.0.0:3002":           "",
		"first:70000":            "",
		"first/path":             "",
		"user:password@first":    "",
	} {
		if got, err := ParseAddress(text); got != want || (err == nil) != (want != "") {
			t.Errorf("ParseAddress(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestUnsavedRotationIsAnError(t *testing.T) {
	t.Parallel()
	m := start(t, testConfig(t))
	client, err := NewClient(m.cfg.Dir)
	if err != nil {
		t.Fatal(err)
	}
	defer client.HTTP.CloseIdleConnections()
	m.saveMu.Lock()
	err = os.MkdirAll(filepath.Join(m.cfg.Dir, "."+stateFile+".new", "obstacle"), 0o700)
	m.saveMu.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.RotateToken(t.Context()); err == nil || !strings.Contains(err.Error(), "a restart may undo it") {
		t.Errorf("got %v, want an error about the unsaved change", err)
	}
}
