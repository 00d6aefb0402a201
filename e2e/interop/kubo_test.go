package interop

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiformats/go-multihash"
)

// kuboEnv is the environment variable that names Kubo's ipfs binary. "make kubo" builds it and runs these tests.
const kuboEnv = "SIGNPOST_KUBO"

// kubo is a Kubo node.
type kubo struct {
	t    *testing.T
	repo string
	env  []string
}

// needKubo skips the test unless Kubo's binary is available.
func needKubo(t *testing.T) {
	if os.Getenv(kuboEnv) == "" {
		t.Skip("run make kubo, or set " + kuboEnv)
	}
}

// kuboRecipe is the position of a block of commands among those for Kubo in doc/manual/clients.md.
type kuboRecipe int

const (
	addRouter  kuboRecipe = iota // adds the frontend to the default routers
	onlyRouter                   // makes the frontend the only router
)

// startKubo starts a new Kubo node that has no other router than the given one.
func startKubo(t *testing.T, router string, env ...string) *kubo {
	t.Helper()
	k := initKubo(t, env...)
	k.follow(onlyRouter, router)
	k.start()
	return k
}

// initKubo creates the repository of a node that listens only on loopback.
func initKubo(t *testing.T, env ...string) *kubo {
	t.Helper()
	k := &kubo{t, filepath.Join(workDir(t), "repo"), append(env, "IPFS_TELEMETRY=off")}
	k.run("init")
	k.configure(map[string]string{
		"Addresses.API":           `"/ip4/127.0.0.1/tcp/0"`,
		"Addresses.Gateway":       `"/ip4/127.0.0.1/tcp/0"`,
		"Addresses.Swarm":         `["/ip4/127.0.0.1/tcp/0"]`,
		"Discovery.MDNS.Enabled":  "false",
		"Swarm.DisableNatPortMap": "true",
		"AutoTLS.Enabled":         "false",
	})
	return k
}

// configure changes settings, whose values are JSON.
func (k *kubo) configure(settings map[string]string) {
	k.t.Helper()
	for key, value := range settings {
		k.run("config", "--json", key, value)
	}
}

// follow runs the commands of a recipe, with router as the frontend's URL.
func (k *kubo) follow(recipe kuboRecipe, router string) {
	t := k.t
	t.Helper()
	page, err := os.ReadFile("../../doc/manual/clients.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?s)```sh\n(ipfs config .*?)```").FindAllStringSubmatch(string(page), -1)
	if len(blocks) != 2 {
		t.Fatalf("doc/manual/clients.md has %d recipes for Kubo, want 2", len(blocks))
	}
	script := `ipfs() { "$0" "$@"; }; ` + strings.ReplaceAll(blocks[recipe][1], "http://FRONTEND:3000", router)
	shell := exec.Command("sh", "-ec", script, os.Getenv(kuboEnv))
	shell.Env = k.command(t.Context()).Env
	if out, err := shell.CombinedOutput(); err != nil {
		t.Fatalf("the recipe failed: %v\n%s", err, out)
	}
}

// start runs the daemon until the test ends.
func (k *kubo) start() {
	t := k.t
	t.Helper()
	cmd := k.command(context.Background(), "daemon")
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	read := make(chan struct{})
	isUp := make(chan struct{})
	go func() {
		defer close(read)
		lines := bufio.NewScanner(out)
		for lines.Scan() {
			if strings.HasPrefix(lines.Text(), "Daemon is ready") {
				close(isUp)
			}
		}
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Signal(os.Interrupt)
		<-read
		if err := cmd.Wait(); err != nil || t.Failed() {
			t.Logf("kubo: %v\n%s", err, &stderr)
		}
	})
	select {
	case <-isUp:
	case <-read:
		t.Fatal("kubo ended")
	case <-time.After(time.Minute):
		t.Fatal("kubo did not come up")
	}
}

func (k *kubo) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, os.Getenv(kuboEnv), args...)
	cmd.Env = slices.Concat(environment(filepath.Dir(k.repo)), k.env, []string{"IPFS_PATH=" + k.repo})
	return cmd
}

// run runs a Kubo command and returns its output split into words.
func (k *kubo) run(args ...string) []string {
	k.t.Helper()
	return strings.Fields(string(k.output(args...)))
}

func (k *kubo) output(args ...string) []byte {
	k.t.Helper()
	ctx, cancel := context.WithTimeout(k.t.Context(), time.Minute)
	defer cancel()
	out, err := k.command(ctx, args...).Output()
	if err != nil {
		var exit *exec.ExitError
		text := ""
		if errors.As(err, &exit) {
			text = string(exit.Stderr)
		}
		k.t.Fatalf("ipfs %s: %v %s", strings.Join(args, " "), err, text)
	}
	return out
}

// TestKuboAsksTheFrontend runs Kubo with the frontend as its only router. Kubo must find the providers whose protocols it supports,
// and their addresses. For content that is not indexed, it must find no providers.
func TestKuboAsksTheFrontend(t *testing.T) {
	needKubo(t)
	r := startRouted(t)
	k := startKubo(t, r.pool.frontend.HTTP)
	found := func(mh multihash.Multihash) []string {
		return k.run("routing", "findprovs", "--num-providers", "20", rawCID(mh).String())
	}
	got := found(r.mh)
	for _, name := range []string{"bitswap", "three", "gateway", "unknown"} {
		id := r.providers[name].id.String()
		if usable := name != "unknown"; slices.Contains(got, id) != usable {
			t.Errorf("%s: found %v, want %v", name, !usable, usable)
		}
	}
	if got := found(sum([]byte("nobody has this"))); len(got) != 0 {
		t.Errorf("found %q of what nobody has", got)
	}
	addrs := k.run("routing", "findpeer", r.providers["bitswap"].id.String())
	if !slices.ContainsFunc(addrs, func(a string) bool { return strings.HasPrefix(a, "/ip4/192.0.2.1/tcp/4001") }) {
		t.Errorf("addresses of a peer: %q", addrs)
	}
}

// TestKuboFetchesWhatWasPublished checks that Kubo finds the publisher through a pool's frontend or a standalone indexer, and fetches
// a published file from the publisher's HTTPS port. Kubo uses only HTTP/2, and has no other source for the file.
func TestKuboFetchesWhatWasPublished(t *testing.T) {
	needKubo(t)
	cert, key := loopbackCertificate(t)
	t.Run("pool", func(t *testing.T) {
		pool := startPool(t, false, "--tls-ca", cert)
		fetchWithKubo(t, pool.assigner.HTTP, pool.frontend.HTTP, cert, key)
	})
	t.Run("standalone", func(t *testing.T) {
		_, indexer := startIndexer(t, "none", "--tls-ca", cert)
		fetchWithKubo(t, indexer.Ingest, indexer.Find, cert, key)
	})
}

// fetchWithKubo publishes files into an index, and reads one of them through a Kubo node that has no other router.
func fetchWithKubo(t *testing.T, announceURL, findURL, cert, key string) {
	files := filepath.Join(workDir(t), "files")
	writeFiles(t, files)
	p := startPublish(t, filepath.Join(workDir(t), "data"), "--tls-cert", cert, "--tls-key", key,
		"--announce", announceURL, "--find", findURL, files)
	if len(named(p.events, "indexed")) != 1 {
		t.Fatalf("not indexed: %+v", p.events)
	}
	k := startKubo(t, findURL, "SSL_CERT_FILE="+cert)
	root := named(p.events, "added")[0].Roots[0]
	want, err := os.ReadFile(filepath.Join(files, "large"))
	if err != nil {
		t.Fatal(err)
	}
	if got := k.output("cat", root+"/large"); !bytes.Equal(got, want) {
		t.Errorf("got %d bytes that are not the %d published", len(got), len(want))
	}
}

// loopbackCertificate creates a self-signed certificate for 127.0.0.1.
func loopbackCertificate(t *testing.T) (certFile, keyFile string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	tmpl := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	cert, err := x509.CreateCertificate(rand.Reader, tmpl, tmpl, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	dir := workDir(t)
	certFile, keyFile = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	for file, block := range map[string]*pem.Block{certFile: {Type: "CERTIFICATE", Bytes: cert}, keyFile: {Type: "PRIVATE KEY", Bytes: secret}} {
		if err := os.WriteFile(file, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return certFile, keyFile
}
