package e2e

import (
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestProxiesOfTheManualTellClientsApart sends lookups from several loopback addresses through each proxy, and through both in a row.
func TestProxiesOfTheManualTellClientsApart(t *testing.T) {
	t.Parallel()
	dir, address := harness.WorkDir(t), harness.FreeAddr(t)
	ix := harness.StartIndexer(t, dir, "indexer", "--client-rate", "0.001", "--trusted-proxies", "127.0.0.1/32")
	config := strings.Replace(manualHAProxyConfig(t), "bind :3000", "bind "+address, 1)
	haproxy, args := prepareHAProxy(t, dir, config+"    server only "+harness.HostPort(ix.Find)+" no-check\n")
	cmd := exec.CommandContext(t.Context(), haproxy, args...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // HAProxy is killed when the test's context ends
	balancer := "http://" + address
	harness.Eventually(t, "HAProxy responds", func() error {
		_, err := harness.Get(balancer+"/health", "")
		return err
	})

	req, err := http.NewRequest(http.MethodGet, balancer+"/", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("X-Forwarded-Proto", "https")
	if a, err := harness.Do(req); err != nil || !strings.Contains(string(a.Body), "https://"+address) {
		t.Errorf("behind a proxy with TLS, the examples on the search page do not use https: %v", err)
	}

	clients := byte(1)
	// isLimited sends lookups from a new address, each of which claims to be from another one.
	isLimited := func(proxy string, lookups int) bool {
		clients++
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, clients)}}
		client := http.Client{Transport: &http.Transport{DialContext: dialer.DialContext}, Timeout: harness.Patience}
		defer client.CloseIdleConnections()
		for n, mh := range harness.Multihashes(fmt.Sprint("client ", clients), lookups) {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, proxy+lookupPath(mh), nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set("X-Forwarded-For", fmt.Sprint("192.0.2.", n))
			resp, err := client.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if resp.StatusCode == http.StatusTooManyRequests {
				return true
			}
		}
		return false
	}
	for name, proxy := range map[string]string{
		"HAProxy": balancer, "nginx": startNginx(t, ix.Find, "1.0"), "both": startNginx(t, balancer, "1.0"),
	} {
		if page := string(harness.MustGet(t, proxy+"/", "text/html").Body); !strings.Contains(page, proxy) {
			t.Errorf("%s: the examples on the search page do not have the URL %s", name, proxy)
		}
		if !isLimited(proxy, 20) {
			t.Errorf("%s: a client evades its limit with a header", name)
		}
		if isLimited(proxy, 5) {
			t.Errorf("%s: a client is refused because of another one", name)
		}
	}
}
