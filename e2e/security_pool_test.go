package e2e

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

func ask(c *http.Client, method, url, token string) (status int, body string, err error) {
	req, err := http.NewRequest(method, url, nil)
	if err != nil {
		return 0, "", err
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := c.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(b), err
}

const (
	operatorToken = "operator-token-0123456789abcdef"
	viewerToken   = "viewer-token-0123456789abcdef01"
	lateToken     = "late-token-0123456789abcdef0123"
)

// securePool is a pool whose components communicate over TLS and authenticate each other with certificates.
type securePool struct {
	t        *testing.T
	dir      string
	ca       *harness.Authority
	callers  string // the path of the file that lists callers and their permissions
	indexers []*harness.Indexer
	assigner harness.ReadyLine
	frontend harness.ReadyLine
	procs    []*harness.Process
}

func startSecurePool(t *testing.T) *securePool {
	t.Helper()
	p := &securePool{t: t, dir: harness.WorkDir(t)}
	p.ca = harness.NewAuthority(t, p.dir, "ca")
	p.callers = filepath.Join(p.dir, "callers")
	p.setCallers("operator assigner cert=assigner", "operator alice token="+operatorToken, "viewer grafana token="+viewerToken)
	secret := filepath.Join(p.dir, "secret")
	var lines []string
	for n := range 2 {
		name := fmt.Sprintf("indexer-%d", n+1)
		flags := append(p.ca.Issue(name), "--assigned-only", "--tls-ca", p.ca.File, "--client-ca", p.ca.File, "--admin-token-file", p.callers,
			"--audit-log", filepath.Join(p.dir, name+".audit"), "--index-secret", secret, "--listen-metrics", harness.AnyPort)
		ix := harness.StartIndexer(t, p.dir, name, flags...)
		p.indexers, p.procs = append(p.indexers, ix), append(p.procs, ix.Process)
		lines = append(lines, harness.PoolLine(ix))
	}
	file := harness.WritePoolLines(t, p.dir, lines...)
	as := harness.Spawn(t, p.dir, "assigner", append([]string{"assigner", "--listen", harness.AnyPort, "--pool", file,
		"--poll-interval", "200ms", "--replication", "1",
		"--listen-p2p", "none", "--listen-admin", harness.AnyPort, "--tls-ca", p.ca.File, "--client-ca", p.ca.File, "--admin-token-file", p.callers,
		"--listen-metrics", harness.AnyPort}, p.ca.Issue("assigner")...)...)
	p.assigner = as.AwaitReady()
	fe := harness.Spawn(t, p.dir, "frontend", append([]string{"frontend", "--listen", harness.AnyPort, "--pool", file,
		"--tls-ca", p.ca.File, "--index-secret", secret,
		"--listen-metrics", harness.AnyPort}, p.ca.Issue("frontend")...)...)
	p.frontend = fe.AwaitReady()
	p.procs = append(p.procs, as, fe)
	return p
}

func (p *securePool) setCallers(lines ...string) {
	p.t.Helper()
	if err := errors.Join(os.WriteFile(p.callers+".new", []byte(strings.Join(lines, "\n")+"\n"), 0o600), os.Rename(p.callers+".new", p.callers)); err != nil {
		p.t.Fatal(err)
	}
}

// listeners returns the URLs of all listeners in the pool, by name.
func (p *securePool) listeners() map[string]string {
	all := map[string]string{
		"assigner": p.assigner.HTTP, "assigner admin": p.assigner.Admin, "assigner metrics": p.assigner.Metrics,
		"frontend": p.frontend.HTTP, "frontend metrics": p.frontend.Metrics,
	}
	for _, ix := range p.indexers {
		all[ix.Name+" find"], all[ix.Name+" ingest"], all[ix.Name+" admin"], all[ix.Name+" metrics"] = ix.Find, ix.Ingest, ix.Admin, ix.Metrics
	}
	return all
}

// TestSecurePool checks that a pool with TLS on all listeners works like any other, enforces each caller's permissions, and
// records who did what in its audit logs.
func TestSecurePool(t *testing.T) {
	t.Parallel()
	p := startSecurePool(t)
	for name, url := range p.listeners() {
		if !strings.HasPrefix(url, "https://") {
			t.Errorf("%s at %s", name, url)
		}
	}
	p.moves(p.works())
	t.Run("who may do what", p.testRights)
	t.Run("certificates", p.testCertificates)
	t.Run("audit log", p.testAudit)
	t.Run("secrets", p.testSecrets)
}

// moves drains the indexer that has the content with the given root CID, and checks that the other indexer receives that content. The
// publisher has already exited, so the content must come from the drained indexer.
func (p *securePool) moves(root string) {
	p.t.Helper()
	c, from, to := p.ca.Client(""), p.indexers[0], p.indexers[1]
	has := func(ix *harness.Indexer) error {
		status, body, err := ask(c, http.MethodGet, ix.Find+"/cid/"+root, "")
		if err == nil && status != http.StatusOK {
			err = fmt.Errorf("%d %s", status, body)
		}
		return err
	}
	if has(from) != nil {
		from, to = to, from
	}
	token := filepath.Join(p.dir, "alice")
	if err := os.WriteFile(token, []byte(operatorToken), 0o600); err != nil {
		p.t.Fatal(err)
	}
	harness.CommandOK(p.t, "pool", "drain", from.ID, "--admin", p.assigner.Admin, "--tls-ca", p.ca.File, "--admin-token-file", token)
	harness.Eventually(p.t, "the other indexer has it", func() error { return has(to) })
	harness.CommandOK(p.t, "pool", "undrain", from.ID, "--admin", p.assigner.Admin, "--tls-ca", p.ca.File, "--admin-token-file", token)
}

// works publishes content and looks it up, all over TLS. It returns the root CID of the content.
func (p *securePool) works() (root string) {
	p.t.Helper()
	file := filepath.Join(p.dir, "content")
	if err := os.WriteFile(file, []byte("over TLS"), 0o600); err != nil {
		p.t.Fatal(err)
	}
	r := harness.CommandOK(p.t, "publish", "--data", filepath.Join(p.dir, "publisher"), "--listen", harness.AnyPort,
		"--announce", p.assigner.HTTP,
		"--find", p.frontend.HTTP, "--wait", "--json", "--tls-ca", p.ca.File, file)
	_, root, ok := strings.Cut(r.Stdout, `"roots":["`)
	root, _, _ = strings.Cut(root, `"`)
	if !ok {
		p.t.Fatalf("no root in %s", r.Stdout)
	}
	if r := harness.CommandOK(p.t, "find", root, "--find", p.frontend.HTTP, "--tls-ca", p.ca.File); !strings.Contains(r.Stdout, "/tcp/") {
		p.t.Errorf("found %s", r.Stdout)
	}
	harness.Eventually(p.t, "the frontend follows the keys of all indexers", func() error {
		_, body, err := ask(p.ca.Client(""), http.MethodGet, p.frontend.Metrics+"/metrics", "")
		if n := harness.Metric(p.t, []byte(body), "signpost_filter_backends"); err == nil && n != float64(len(p.indexers)) {
			err = fmt.Errorf("it follows %v", n)
		}
		return err
	})
	harness.Eventually(p.t, "the frontend asks on a line", func() error {
		if _, _, err := ask(p.ca.Client(""), http.MethodGet, p.frontend.HTTP+"/cid/"+root, ""); err != nil {
			return err
		}
		for _, ix := range p.indexers {
			_, body, err := ask(p.ca.Client(""), http.MethodGet, ix.Metrics+"/metrics", "")
			if err != nil {
				return err
			}
			if n := harness.Metric(p.t, []byte(body), `signpost_find_request_seconds_count{endpoint="line"}`); n > 0 {
				return nil
			}
		}
		return errors.New("no indexer was asked on a line")
	})
	return root
}

func (p *securePool) testRights(t *testing.T) {
	c := p.ca.Client("")
	for _, base := range []string{p.indexers[0].Admin, p.assigner.Admin} {
		look, act := "/status", "/freeze"
		if base == p.assigner.Admin {
			look, act = "/signpost/v1/pool", "/signpost/v1/pool/rebalance"
		}
		for _, tc := range []struct {
			method, path, token string
			want                int
		}{
			{http.MethodGet, look, "", 401},
			{http.MethodGet, look, "wrong-token-0123456789", 401},
			{http.MethodPut, act, "", 401},
			{http.MethodGet, look, viewerToken, 200},
			{http.MethodPut, act, viewerToken, 403},
			{http.MethodDelete, act, viewerToken, 403},
			{http.MethodGet, "/debug/pprof/cmdline", viewerToken, 403},
			{http.MethodGet, look, operatorToken, 200},
		} {
			if status, body, err := ask(c, tc.method, base+tc.path, tc.token); err != nil || status != tc.want {
				t.Errorf("%s %s%s with %q: %d %s, %v; want %d", tc.method, base, tc.path, tc.token, status, body, err, tc.want)
			}
		}
	}
	if status, _, err := ask(c, http.MethodGet, p.indexers[0].Admin+"/debug/pprof/cmdline", operatorToken); err != nil || status != 200 {
		t.Errorf("profiles for an operator: %d, %v", status, err)
	}
	// Added callers are accepted and removed callers are rejected, without a restart.
	p.setCallers("operator assigner cert=assigner", "operator bob token="+lateToken, "viewer grafana token="+viewerToken)
	for token, want := range map[string]int{lateToken: 200, operatorToken: 401} {
		harness.Eventually(t, "the file of callers is read again", func() error {
			if status, _, err := ask(c, http.MethodGet, p.indexers[0].Admin+"/status", token); err != nil || status != want {
				return fmt.Errorf("%d, %v; want %d", status, err, want)
			}
			return nil
		})
	}
}

func (p *securePool) testCertificates(t *testing.T) {
	p.ca.Issue("stranger")
	other := harness.NewAuthority(t, t.TempDir(), "other")
	other.Issue("assigner") // the right name from the wrong certificate authority
	admin := p.indexers[0].Admin
	if status, _, err := ask(p.ca.Client("assigner"), http.MethodGet, admin+"/status", ""); err != nil || status != 200 {
		t.Errorf("a certificate that is known: %d, %v", status, err)
	}
	if status, _, err := ask(p.ca.Client("stranger"), http.MethodGet, admin+"/status", ""); err != nil || status != 401 {
		t.Errorf("a certificate nobody named: %d, %v", status, err)
	}
	forged := p.ca.Client("")
	cert, err := tls.LoadX509KeyPair(filepath.Join(other.Dir, "assigner.crt"), filepath.Join(other.Dir, "assigner.key"))
	if err != nil {
		t.Fatal(err)
	}
	forged.Transport.(*http.Transport).TLSClientConfig.Certificates = []tls.Certificate{cert}
	if status, _, err := ask(forged, http.MethodGet, admin+"/status", ""); err == nil && status != 401 {
		t.Errorf("a certificate of another authority: %d", status)
	}
	if _, _, err := ask(other.Client(""), http.MethodGet, p.frontend.HTTP+"/health", ""); err == nil {
		t.Error("a client that trusts another authority is served")
	}
	if status, _, err := ask(&http.Client{}, http.MethodGet, strings.Replace(p.frontend.HTTP, "https", "http", 1)+"/health", ""); err == nil && status == 200 {
		t.Error("served without TLS")
	}
	// A new certificate is served without a restart.
	serial := func() (*big.Int, error) {
		pool := x509.NewCertPool()
		pool.AddCert(p.ca.Cert)
		conn, err := tls.Dial("tcp", harness.HostPort(p.frontend.HTTP), &tls.Config{RootCAs: pool})
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		return conn.ConnectionState().PeerCertificates[0].SerialNumber, nil
	}
	before, err := serial()
	if err != nil {
		t.Fatal(err)
	}
	p.ca.Issue("frontend")
	harness.Eventually(t, "the new certificate is served", func() error {
		if now, err := serial(); err != nil || now.Cmp(before) == 0 {
			return fmt.Errorf("serial number %v, %v", now, err)
		}
		return nil
	})
}

func (p *securePool) testAudit(t *testing.T) {
	admin := p.indexers[1].Admin
	harness.Eventually(t, "this indexer has read the late token too", func() error {
		status, body, err := ask(p.ca.Client(""), http.MethodPut, admin+"/freeze", lateToken)
		if err == nil && status != 200 {
			err = fmt.Errorf("freeze: %d %s", status, body)
		}
		return err
	})
	b, err := os.ReadFile(filepath.Join(p.dir, "indexer-2.audit"))
	if err != nil {
		t.Fatal(err)
	}
	found := false
	for _, line := range bytes.Split(b, []byte("\n")) {
		found = found || bytes.Contains(line, []byte(`"caller":"bob"`)) && bytes.Contains(line, []byte(`"path":"/freeze"`)) && bytes.Contains(line, []byte(`"status":200`))
	}
	if !found {
		t.Errorf("the audit log does not say who froze the node:\n%s", b)
	}
	b, err = os.ReadFile(filepath.Join(p.dir, "indexer-1.audit"))
	if err != nil || !bytes.Contains(b, []byte("admin request refused")) || !bytes.Contains(b, []byte(`"caller":"grafana"`)) {
		t.Errorf("the audit log does not say who was refused: %v\n%s", err, b)
	}
}

// testSecrets checks that the daemons' logs, the audit logs and the output of "config show" contain no token, no private key,
// and no common encoding of the index secret.
func (p *securePool) testSecrets(t *testing.T) {
	secrets := map[string][]byte{"operator's token": []byte(operatorToken), "viewer's token": []byte(viewerToken), "late token": []byte(lateToken)}
	for _, name := range []string{"indexer-1.key", "assigner.key", "frontend.key"} {
		b, err := os.ReadFile(filepath.Join(p.dir, name))
		if err != nil {
			t.Fatal(err)
		}
		secrets[name] = bytes.Split(b, []byte("\n"))[1]
	}
	secretFile := filepath.Join(p.dir, "secret")
	indexSecret, err := os.ReadFile(secretFile)
	if err != nil {
		t.Fatal(err)
	}
	for encoding, text := range map[string]string{
		"raw":            string(indexSecret),
		"quoted":         strings.Trim(fmt.Sprintf("%q", indexSecret), `"`),
		"decimal":        fmt.Sprint(indexSecret),
		"hex":            fmt.Sprintf("%x", indexSecret),
		"upper-case hex": fmt.Sprintf("%X", indexSecret),
		"base64":         base64.RawStdEncoding.EncodeToString(indexSecret),
		"base64url":      base64.RawURLEncoding.EncodeToString(indexSecret),
	} {
		secrets["index secret ("+encoding+")"] = []byte(text)
	}
	texts := map[string][]byte{}
	for _, proc := range p.procs {
		texts["log of "+proc.Name] = []byte(proc.Log())
	}
	for _, name := range []string{"indexer-1.audit", "indexer-2.audit"} {
		b, err := os.ReadFile(filepath.Join(p.dir, name))
		if err != nil {
			t.Fatal(err)
		}
		texts[name] = b
	}
	texts["config show"] = []byte(harness.CommandOK(t, "config", "show", "indexer", "--data", p.dir, "--admin-token-file", p.callers,
		"--index-secret", secretFile,
		"--tls-cert", filepath.Join(p.dir, "frontend.crt"), "--tls-key", filepath.Join(p.dir, "frontend.key")).Stdout)
	for where, text := range texts {
		for what, secret := range secrets {
			if bytes.Contains(text, secret) {
				t.Errorf("%s is in %s", what, where)
			}
		}
	}
}

// TestListenersAreBounded checks the request limits of every listener in a pool. Each must reject an endless header, time out
// a slow header, and read only a limited amount of an endless body, regardless of the route.
func TestListenersAreBounded(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "indexer", "--assigned-only", "--listen-metrics", harness.AnyPort)
	file := harness.WritePool(t, dir, ix)
	as := harness.Spawn(t, dir, "assigner", "assigner", "--listen", harness.AnyPort, "--pool", file, "--listen-p2p", "none",
		"--listen-admin", harness.AnyPort, "--listen-metrics", harness.AnyPort).AwaitReady()
	fe := harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort, "--pool", file,
		"--listen-metrics", harness.AnyPort).AwaitReady()
	pub := harness.FreeAddr(t)
	harness.Spawn(t, dir, "publish", harness.PublishArgs(filepath.Join(dir, "pub"), pub, "none", "none")...).Event("serving")
	all := map[string]string{
		"find": ix.Find, "ingest": ix.Ingest, "admin": ix.Admin, "metrics": ix.Metrics, "assigner": as.HTTP, "assigner admin": as.Admin,
		"assigner metrics": as.Metrics, "frontend": fe.HTTP, "frontend metrics": fe.Metrics, "publisher": "http://" + pub,
	}
	var wg sync.WaitGroup
	for name, url := range all {
		if url == "" {
			t.Errorf("%s: no address", name)
			continue
		}
		wg.Go(func() {
			if err := refusesEndlessHeader(harness.HostPort(url)); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
		wg.Go(func() {
			if err := letsSlowOnesGo(harness.HostPort(url)); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
		for _, request := range []string{"PUT /announce", "PUT /register", "POST /multihash", "POST /cid", "PUT /freeze", "PUT /signpost/v1/policy",
			"POST /signpost/v1/roles/open", "POST /signpost/v1/snapshot", "PUT /signpost/v1/pool/pin", "GET /metrics", "GET /"} {
			wg.Go(func() {
				if err := refusesEndlessBody(harness.HostPort(url), request); err != nil {
					t.Errorf("%s, %s: %v", name, request, err)
				}
			})
		}
	}
	wg.Wait()
}

// refusesEndlessHeader sends a header of 200 KB, and returns an error unless the server responds with 431 or closes the connection.
func refusesEndlessHeader(addr string) error {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(harness.Patience)); err != nil {
		return err
	}
	go func() {
		fmt.Fprintf(conn, "GET / HTTP/1.1\r\nHost: %s\r\n", addr)
		line := "X-Filler: " + strings.Repeat("a", 1000) + "\r\n"
		for range 200 {
			if _, err := io.WriteString(conn, line); err != nil {
				return // the server has rejected the oversized header and closed the connection
			}
		}
		// End the header. Otherwise a server without a size limit would pass, because its header timeout closes the connection.
		_, _ = io.WriteString(conn, "\r\n")
	}()
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("a header of 200 KB: no response, and the connection is still open after %s", harness.Patience)
	}
	if err != nil {
		return nil // the server closed the connection
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusRequestHeaderFieldsTooLarge {
		return fmt.Errorf("a header of 200 KB: status %d", resp.StatusCode)
	}
	return nil
}

// mostBody is the number of bytes after which a server must have stopped reading a request body. It exceeds the largest body that any
// listener accepts, plus the data that can be in transit.
const mostBody = 24 << 20

// refusesEndlessBody sends an endless body, and returns an error unless the server closes the connection within mostBody bytes.
func refusesEndlessBody(addr, request string) error {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(harness.Patience)); err != nil {
		return err
	}
	read := make(chan struct{})
	go func() {
		defer close(read)
		_, _ = io.Copy(io.Discard, conn)
	}()
	defer func() { conn.Close(); <-read }()
	if _, err := fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n", request, addr); err != nil {
		return err
	}
	chunk := []byte(fmt.Sprintf("%x\r\n%s\r\n", 64<<10, bytes.Repeat([]byte{'['}, 64<<10)))
	for sent := 0; ; sent += len(chunk) {
		if sent > mostBody {
			return fmt.Errorf("%d bytes of a body were taken", sent)
		}
		_, err := conn.Write(chunk)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return fmt.Errorf("the connection is still open after %s and %d bytes of a body", harness.Patience, sent)
		}
		if err != nil {
			return nil // the server closed the connection
		}
	}
}

// slowLimit is the servers' header timeout plus a margin.
const slowLimit = 20 * time.Second

func letsSlowOnesGo(addr string) error {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := fmt.Fprintf(conn, "GET / HTTP/1.1\r\nHost: %s\r\nX-Slow: ", addr); err != nil {
		return err
	}
	if err := conn.SetReadDeadline(time.Now().Add(slowLimit)); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, conn) // blocks until the server closes the connection
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() {
		return fmt.Errorf("a header that does not end is waited for after %s", slowLimit)
	}
	return nil
}

// TestPublishWithCertificateAnnouncesHTTPS checks that a publisher with a certificate derives an HTTPS address from --listen.
func TestPublishWithCertificateAnnouncesHTTPS(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	args := append([]string{"publish", "--data", filepath.Join(dir, "pub"), "--listen", harness.AnyPort, "--announce", "none", "--json"},
		harness.NewAuthority(t, dir, "ca").Issue("publisher")...)
	told := harness.Spawn(t, dir, "publish", args...).Event("serving")
	if addrs := fmt.Sprint(told["addrs"]); !strings.Contains(addrs, "/https") && !strings.Contains(addrs, "/tls/http") {
		t.Errorf("it announces %s", addrs)
	}
}
