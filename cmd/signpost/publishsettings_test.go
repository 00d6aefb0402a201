package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
)

func TestPublishRefusesSettingsThatTheRunningPublisherWouldIgnore(t *testing.T) {
	if ranAside(t) {
		return
	}
	data := filepath.Join(t.TempDir(), "data")
	served(t, "--data", data, "--announce", "none", "--find", "none", "--publisher-addr", "https://pub.example.com")
	content := writeTemp(t, "content")
	for _, setting := range [][]string{
		{"--publisher-addr", "https://other.example.com"},
		{"--listen", "127.0.0.1:1"},
		{"--listen-p2p", "127.0.0.1:0"},
		{"--codec", "dag-cbor"},
		{"--topic", "/other"},
	} {
		code, out := publishes(t, append(setting, "--data", data, content)...)
		if code != 2 || !strings.Contains(out, setting[0]) || !strings.Contains(out, "restart") {
			t.Errorf("%v: got exit code %d, want a refusal that names the flag:\n%s", setting, code, out)
		}
	}
	if _, out := publishes(t, "--data", data, "--list"); !strings.Contains(out, "nothing is published") {
		t.Errorf("a refused command published content:\n%s", out)
	}
	code, out := publishes(t, "--data", data, "--listen", "127.0.0.1:0", "--publisher-addr", "/dns/pub.example.com/tcp/443/https", content)
	if code != 0 {
		t.Errorf("the running publisher's own settings were refused:\n%s", out)
	}
}

func TestPublishChecksThePeerIDOfAddresses(t *testing.T) {
	if ranAside(t) {
		return
	}
	const addr = "/dns/node.example.com/tcp/4001"
	const other = "12D3KooWDYAw5xDpSqkmFKbrUh84rsVmiCfAsh4u6i2aonDgjq6s"
	data := filepath.Join(t.TempDir(), "data")
	served(t, "--data", data, "--announce", "none", "--find", "none", "--provider-addr", addr, writeTemp(t, "content"))
	key, err := loadIdentity(filepath.Join(data, "identity.key"))
	if err != nil {
		t.Fatal(err)
	}
	own, err := peer.IDFromPrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	for _, flag := range []string{"--provider-addr", "--publisher-addr"} {
		code, out := publishes(t, "--data", data, flag, addr+"/p2p/"+other)
		if code != 2 || !strings.Contains(out, other) || !strings.Contains(out, own.String()) {
			t.Errorf("%s of another peer: got exit code %d, want a refusal that names both peers:\n%s", flag, code, out)
		}
	}
	code, out := publishes(t, "--data", data, "--provider-addr", addr+"/p2p/"+own.String())
	if code != 0 || strings.Contains(out, "addresses changed") {
		t.Errorf("the same address with the publisher's own ID: got exit code %d, want no change:\n%s", code, out)
	}
	code, out = publishes(t, "--data", data, "--provider-addr", addr+"/p2p/"+other+"/p2p-circuit")
	if code != 0 || !strings.Contains(out, "addresses changed") {
		t.Errorf("an address behind a relay: got exit code %d, want it to be accepted:\n%s", code, out)
	}
}

// writeTemp returns the path of a new file with the given content.
func writeTemp(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
