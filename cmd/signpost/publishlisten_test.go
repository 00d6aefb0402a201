package main

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// listensEverywhere runs a publisher whose default port is replaced by a free one, and reports whether that port is also bound at an
// address of this machine that the publisher does not advertise.
func listensEverywhere(t *testing.T, args ...string) bool {
	t.Helper()
	free, err := net.Listen("tcp", ":0")
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(free.Addr().String())
	free.Close()
	defaultPublishPort = port

	events, w := io.Pipe()
	app := newApp(w, io.Discard)
	ctx, cancel := context.WithCancel(t.Context())
	line := strings.ReplaceAll("signpost publish --json --announce none --find none "+strings.Join(args, " "), "PORT", port)
	go func() { w.CloseWithError(app.RunContext(ctx, strings.Fields(line))) }()
	defer io.Copy(io.Discard, events)
	defer cancel()
	for decoder, e := json.NewDecoder(events), (struct{ Event string }{}); e.Event != "waiting"; {
		if err := decoder.Decode(&e); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
	}
	accepts := func(ip string) bool {
		conn, err := net.Dial("tcp", net.JoinHostPort(ip, port))
		return err == nil && conn.Close() == nil
	}
	if !accepts("127.0.0.1") {
		t.Fatalf("%s: nothing listens on loopback", line)
	}
	return accepts("127.0.0.2")
}

// TestPublishIsReachableOnlyWhereItAdvertises never dials the addresses that it advertises.
func TestPublishIsReachableOnlyWhereItAdvertises(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has the address 127.0.0.2 by default")
	}
	if ranAside(t) {
		return
	}
	data, file := t.TempDir(), writePublished(t, filepath.Join(t.TempDir(), "a"), []byte("a"))
	for _, step := range []struct {
		args string
		want bool
	}{
		{"", false},
		{"--listen :PORT", true},
		{"--publisher-addr http://localhost:PORT", false},
		{"--publisher-addr https://pub.example", true},
		{"", true}, // the address is remembered
		{"--publisher-addr auto --provider-addr auto", false},
		{"--provider-addr /dns/kubo.example/tcp/4001", false},
		{"--provider-addr https://pub.example", true},
	} {
		if got := listensEverywhere(t, "--data", data, step.args, file); got != step.want {
			t.Errorf("%q: listens on all interfaces: got %t, want %t", step.args, got, step.want)
		}
	}
}
