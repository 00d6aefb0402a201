package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// debianMachine has the steps of TestDebian that concern the service signpost-serve.
type debianMachine struct {
	t     *testing.T
	root  string
	run   func(args ...string) string // runs a command in the machine, as root
	write func(name, text string)     // writes a file below root
}

func (m debianMachine) awaitServe(when string) {
	m.t.Helper()
	harness.Eventually(m.t, "signpost serve answers "+when, func() error {
		return harness.Miss("http://127.0.0.1:3000", harness.Multihashes("absent", 1)[0], http.StatusNotFound, "")
	})
}

func (m debianMachine) property(unit, name string) string {
	return strings.TrimSpace(m.run("systemctl", "show", "--value", "--property", name, unit))
}

// addSlowBoot gives the machine a network that is slow to come up, and a data disk that is not mounted yet.
func (m debianMachine) addSlowBoot() {
	m.write("etc/systemd/system/slow-network.service", "[Unit]\nBefore=network-online.target\n"+
		"[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/sleep 10\n[Install]\nWantedBy=network-online.target\n")
	m.write("etc/fstab", "/srv/disk /var/lib/signpost none bind,nofail\n")
	m.run("mkdir", "-p", "/srv/disk/lost+found")
	m.run("systemctl", "enable", "slow-network")
	m.run("systemctl", "stop", "network-online.target")
}

// checkStartOrder must be called immediately after the first start of the service.
func (m debianMachine) checkStartOrder() {
	if state := m.property("slow-network", "ActiveState"); state != "active" {
		m.t.Errorf("the service has started while the network is %s, want active", state)
	}
	m.awaitServe("after the installation")
	m.run("test", "-d", "/srv/disk/store")
}

func (m debianMachine) checkRestartAfterCrash() {
	m.run("kill", "-QUIT", m.property("signpost-serve", "MainPID")) // the Go runtime exits as it does after a panic
	harness.Eventually(m.t, "systemd restarts the service", func() error {
		if m.property("signpost-serve", "NRestarts") == "0" {
			return fmt.Errorf("it is %s", m.property("signpost-serve", "SubState"))
		}
		return nil
	})
	m.awaitServe("after a crash")
}

func (m debianMachine) checkSudo() {
	const data = "/var/lib/signpost"
	m.run("signpost", "pool", "list", "--data", data)
	m.run("signpost", "pool", "rotate-token", "--data", data)
	m.run("systemctl", "stop", "signpost-serve")
	if out := m.run("sh", "-c", "timeout 60 signpost serve --data "+data+" 2>&1 || true"); !strings.Contains(out, "sudo -u signpost") {
		m.t.Errorf("signpost serve as root prints %q, want a refusal that names the user", out)
	}
	m.run("signpost", "check", data, "--quarantine")
	if files := m.run("find", data, "-user", "root"); files != "" {
		m.t.Errorf("commands have left files that belong to root:\n%s", files)
	}
	m.run("chown", "-R", "root:root", data+"/store", data+"/join-token") // as if root had copied them
	m.run("systemctl", "start", "signpost-serve")
	m.awaitServe("after root has written to its directory")
}

// checkCertbot runs the manual's recipe and a renewal against Pebble, the ACME server for tests.
func (m debianMachine) checkCertbot(recipe string) {
	m.write("acme/pebble.json", `{"pebble": {"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000",
		"certificate": "/acme/server.crt", "privateKey": "/acme/server.key"}}`)
	m.write("etc/letsencrypt/cli.ini",
		"server = https://127.0.0.1:14000/dir\nnon-interactive = true\nagree-tos = true\nregister-unsafely-without-email = true\n")
	acme := harness.NewAuthority(m.t, filepath.Join(m.root, "acme"), "authority")
	acme.Issue("server")
	m.run("systemd-run", "-E", "PEBBLE_VA_ALWAYS_VALID=1", "-E", "PEBBLE_VA_NOSLEEP=1", "-E", "PEBBLE_WFE_NONCEREJECT=0",
		"pebble", "-config", "/acme/pebble.json")
	roots := x509.NewCertPool()
	harness.Eventually(m.t, "the ACME server responds", func() error {
		_, root, err := ask(acme.Client(""), http.MethodGet, "https://127.0.0.1:15000/roots/0", "")
		roots.AppendCertsFromPEM([]byte(root))
		return err
	})

	var served *x509.Certificate
	for _, script := range []string{recipe, "certbot renew --force-renewal --no-random-sleep-on-renew"} {
		m.run("env", "REQUESTS_CA_BUNDLE=/acme/authority.pem", "sh", "-euc", script)
		harness.Eventually(m.t, "the service presents the new certificate", func() error {
			conn, err := tls.Dial("tcp", "127.0.0.1:443", &tls.Config{RootCAs: roots, ServerName: "index.example.org"})
			if err != nil {
				return err
			}
			defer conn.Close()
			current := conn.ConnectionState().PeerCertificates[0]
			if current.Equal(served) {
				return fmt.Errorf("it still presents certificate %x", served.SerialNumber)
			}
			served = current
			return nil
		})
	}
}
