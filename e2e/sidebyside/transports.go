package main

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	cryptorand "crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/e2e/internal/mix"
	"github.com/signpost-index/signpost/e2e/internal/rig"
)

// This file implements the -transports flag. It measures the CPU time of the lookups that Kubo and Helia make, including that of a proxy.

const (
	// transportConns is the number of connections to each machine.
	transportConns = 32
	transportTurn  = 750 * time.Millisecond
	// lookupsPerVisit is the number of lookups on the connection of a browser.
	lookupsPerVisit = 4
	// hitPercent is the share of lookups that find something, as in production.
	hitPercent = 30
)

// The values of endpoint.front other than these are the names of proxies.
const (
	noTLS  = "none"
	ownTLS = "built in"
	ownRSA = "built in, RSA-2048" // all others use ECDSA with P-256
)

// fronts lists the ways to terminate TLS that are measured, by the name of the system.
var fronts = map[string][]string{
	"serve":               {noTLS, ownTLS, ownRSA, "haproxy", "nginx"},
	otherPrefix + "serve": {noTLS, ownTLS},
	"serve3":              {ownTLS},
	"reference":           {"haproxy"},
}

// The files with a certificate and its key.
const (
	ecdsaFile = "ecdsa.pem"
	rsaFile   = "rsa.pem"
)

// clientKind describes how a client uses connections. Each has one request in flight per connection.
type clientKind struct {
	label       string
	offersHTTP2 bool
	visits      bool // it closes a connection after lookupsPerVisit lookups
	resumes     bool // it resumes TLS sessions
}

var clientKinds = []clientKind{
	{label: "HTTP/1.1"},
	{label: "offers HTTP/2", offersHTTP2: true},
	{label: "short connections", offersHTTP2: true, visits: true},
	{label: "the same, resumed", offersHTTP2: true, visits: true, resumes: true},
}

// endpoint is a running system with one way to terminate TLS, and its measurements.
type endpoint struct {
	*run
	front     string
	micros    map[clientKind][]float64 // the CPU time per lookup in each turn
	usesHTTP2 atomic.Bool
}

// measureTransports measures the systems that have fronts, and prints a table.
func (o *options) measureTransports(ctx context.Context) error {
	w, err := mix.Uniform(o.seed, 24, 5, 5000)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "signpost-transports-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	roots, err := issueCertificates(dir)
	if err != nil {
		return err
	}
	rig.Client.Transport.(*http.Transport).TLSClientConfig = &tls.Config{RootCAs: roots}

	var endpoints []*endpoint
	for _, s := range o.setups(workload{}) {
		for _, front := range fronts[s.name] {
			name := fmt.Sprint(s.name, "-", len(endpoints)+1)
			r := &run{options: o, setup: s, name: name, workload: w, system: &system{dir: filepath.Join(dir, name)}}
			defer r.stop()
			e := &endpoint{run: r, front: front, micros: make(map[clientKind][]float64)}
			if err := e.start(ctx, dir); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			endpoints = append(endpoints, e)
		}
	}
	if len(endpoints) == 0 {
		return errors.New("-transports requires serve, serve3 or reference among the -systems")
	}
	for _, kind := range slices.Repeat(clientKinds, turnsPerRun*o.runs) {
		for _, e := range endpoints {
			if err := e.takeTurn(ctx, kind, roots); err != nil {
				return fmt.Errorf("%s: %w", e.name, err)
			}
		}
	}
	printTransports(endpoints)
	return nil
}

// issueCertificates writes ecdsaFile and rsaFile for 127.0.0.1 to dir, and returns the roots that verify them.
func issueCertificates(dir string) (*x509.CertPool, error) {
	rootsPath := filepath.Join(dir, rootsFile)
	ca, err := rig.NewAuthority(rootsPath)
	if err != nil {
		return nil, err
	}
	encoded, err := os.ReadFile(rootsPath)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(encoded)
	ecdsaKey, err := ecdsa.GenerateKey(elliptic.P256(), cryptorand.Reader)
	if err != nil {
		return nil, err
	}
	rsaKey, err := rsa.GenerateKey(cryptorand.Reader, 2048)
	if err != nil {
		return nil, err
	}
	return roots, errors.Join(
		ca.WriteKeyPair("127.0.0.1", ecdsaKey, filepath.Join(dir, ecdsaFile)),
		ca.WriteKeyPair("127.0.0.1", rsaKey, filepath.Join(dir, rsaFile)))
}

// start starts the system, and waits until it has ingested the workload and is idle.
func (e *endpoint) start(ctx context.Context, certificateDir string) (err error) {
	if err := os.MkdirAll(e.system.data(""), 0o700); err != nil {
		return err
	}
	e.publishers, err = rig.StartPublishers(e.workload, 0, nil)
	if err != nil {
		return err
	}
	keyPair := filepath.Join(certificateDir, ecdsaFile)
	if e.front == ownRSA {
		keyPair = filepath.Join(certificateDir, rsaFile)
	}
	isBuiltIn := strings.HasPrefix(e.front, ownTLS)
	if isBuiltIn {
		machines := 1
		if e.setup.kind == "serve3" {
			machines = 3
		}
		err = e.system.startServe(ctx, e.setup.binary, machines, fmt.Sprintf("--tls-cert %[1]s --tls-key %[1]s", keyPair))
	} else {
		e.kind = "mix" // so that the reference gets its frontend
		err = e.startSystem(ctx)
	}
	if err != nil {
		return err
	}
	if e.front != noTLS && !isBuiltIn {
		if err := e.system.startProxy(ctx, e.front, keyPair); err != nil {
			return err
		}
	}
	_, err = e.phase(ctx, "ingest", func() error { return e.ingestAll(ctx) })
	return err
}

// takeTurn sends lookups from clients of one kind, and records their CPU time.
func (e *endpoint) takeTurn(ctx context.Context, kind clientKind, roots *x509.CertPool) error {
	if e.front == noTLS && (kind.resumes || kind.offersHTTP2 && !kind.visits) {
		return nil
	}
	var count atomic.Int64
	cpu, err := e.measureCPU(ctx, fmt.Sprint("lookups", slices.Index(clientKinds, kind)+1), func() (cpuTimes, error) {
		end := time.Now().Add(transportTurn)
		group, ctx := errgroup.WithContext(ctx)
		for _, base := range slices.Repeat(e.system.find, transportConns) {
			transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: kind.offersHTTP2}
			if kind.resumes {
				transport.TLSClientConfig.ClientSessionCache = tls.NewLRUClientSessionCache(1)
			}
			client := &http.Client{Transport: transport, Timeout: time.Minute}
			group.Go(func() error {
				defer client.CloseIdleConnections()
				rnd := rand.New(rand.NewPCG(rand.Uint64(), 0)) // a repeated sequence would hit the index's cache
				for n := 1; time.Now().Before(end); n++ {
					if err := e.lookUp(ctx, client, base, rnd); err != nil {
						return err
					}
					count.Add(1)
					if kind.visits && n%lookupsPerVisit == 0 {
						client.CloseIdleConnections()
					}
				}
				return nil
			})
		}
		if err := group.Wait(); err != nil {
			return nil, err
		}
		return e.system.cpuSince(nil)
	})
	e.micros[kind] = append(e.micros[kind], micros(cpu)/float64(count.Load()))
	return err
}

// lookUp sends one lookup to the Delegated Routing API, and checks whether it finds a provider.
func (e *endpoint) lookUp(ctx context.Context, client *http.Client, base string, rnd *rand.Rand) error {
	mh := e.workload.Multihash(e.workload.RandomKey(rnd))
	isStored := rnd.IntN(100) < hitPercent
	if !isStored {
		slices.Reverse(mh[2:])
	}
	url := string(rig.AppendCID([]byte(base+"/routing/v1/providers/"), mh))
	resp, body, err := rig.GetWith(ctx, client, url, "application/x-ndjson")
	if err != nil {
		return err
	}
	if resp.ProtoMajor == 2 {
		e.usesHTTP2.Store(true)
	}
	isAnswer := resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusNotFound
	if !isAnswer || bytes.Contains(body, []byte(`"ID":"`)) != isStored {
		return fmt.Errorf("%s: got status %d and %.200q, want a provider: %t", url, resp.StatusCode, body, isStored)
	}
	return nil
}

// printTransports prints the medians of the turns, relative to the first figure.
func printTransports(endpoints []*endpoint) {
	header, rule := "| system | TLS |", "|---|---|"
	for _, kind := range clientKinds {
		header += " " + kind.label + " |"
		rule += "---|"
	}
	fmt.Printf("%s\n%s\n", header, rule)
	base := median(endpoints[0].micros[clientKinds[0]])
	for _, e := range endpoints {
		front := e.front
		if e.usesHTTP2.Load() {
			front += ", with HTTP/2"
		}
		fmt.Printf("| %s | %s |", e.setup.name, front)
		for _, kind := range clientKinds {
			if turns := e.micros[kind]; len(turns) > 0 {
				fmt.Printf(" %s µs (%s) |", format(median(turns), ratioDigits), format(median(turns)/base, ratioDigits))
			} else {
				fmt.Print(" – |")
			}
		}
		fmt.Println()
	}
	fmt.Printf("\nCPU: %s.\n", rig.Processor())
}
