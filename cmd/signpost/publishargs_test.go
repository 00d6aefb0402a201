package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// servedIn runs a publisher and changes to a new directory with the given files. It returns a function that runs
// signpost publish with that publisher's data directory.
func servedIn(t *testing.T, files map[string]string) func(args ...string) (code int, said string) {
	t.Helper()
	data := filepath.Join(t.TempDir(), "data")
	t.Chdir(t.TempDir())
	for name, content := range files {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	served(t, "--data", data, "--announce", "none", "--find", "none")
	return func(args ...string) (int, string) {
		return publishes(t, append([]string{"--data", data}, args...)...)
	}
}

func TestPublishAmbiguousArgumentsChangeNothing(t *testing.T) {
	if ranAside(t) {
		return
	}
	publish := servedIn(t, map[string]string{"a": "a", "b": "b", "c": "c"})
	if code, said := publish("a"); code != 0 {
		t.Fatal(said)
	}
	_, before := publish("--list", "--json")
	for args, want := range map[string]string{
		"--remove a b":                           `"b" follows --remove`,
		"-remove a b c":                          `"b" follows --remove`,
		"--remove=a b":                           `"b" follows --remove`,
		"a b --remove":                           "--remove needs a value",
		"b --topic":                              "--topic needs a value",
		"--topic --wait b":                       "--topic needs a value",
		"--metadata bitswap ipfs-gateway-http b": "--metadata bitswap,ipfs-gateway-http",
		"--update-metadata bitswap ipfs-gateway-http b":             "--update-metadata bitswap,ipfs-gateway-http",
		"--find http://127.0.0.1:1 http://127.0.0.1:2 b":            "--find http://127.0.0.1:1,http://127.0.0.1:2",
		"--announce http://127.0.0.1:1 127.0.0.1:2 b":               "--announce http://127.0.0.1:1,127.0.0.1:2",
		"--provider-addr http://127.0.0.1:1 /ip4/127.0.0.1/tcp/2 b": "--provider-addr http://127.0.0.1:1,/ip4/127.0.0.1/tcp/2",
		"--hidden false b":                                  "--hidden=false",
		"--wait 1s --wait-limit 1s b":                       "--wait-limit 1s",
		"--metadata bitswap --metadata ipfs-gateway-http b": "is given 2 times",
		"--list b":                         "--list is read-only",
		"--list --remove a":                "--list is read-only",
		"--list --update-metadata bitswap": "--list is read-only",
		"b ":                               "PATH is empty",
	} {
		args := append([]string{"--find", "none"}, strings.Split(args, " ")...)
		if code, said := publish(args...); code != exitMisused || !strings.Contains(said, want) {
			t.Errorf("%q: exit code %d, want %d and %q:\n%s", args, code, exitMisused, want, said)
		}
		if _, now := publish("--list", "--json"); now != before {
			t.Errorf("%q changed what is published", args)
			before = now
		}
	}
}

func TestPublishUnambiguousArguments(t *testing.T) {
	if ranAside(t) {
		return
	}
	publish := servedIn(t, map[string]string{"a": "a", "b": "b", "--odd": "odd", "false": "false", "bitswap": "bitswap"})
	for _, c := range []struct{ args, want string }{
		{"a", "published a"},
		{"b --remove a", "published b"},
		{"--remove b -- a", "published a"},
		{"--remove a --hidden b", "published b"},
		{"a -- --odd", "published --odd"},
		{"--remove a,b", "removed b"},
		{"--hidden false", "published false"},
		{"--metadata bitswap bitswap", "published bitswap"},
		{"false --remove", "removed false"},
	} {
		if code, said := publish(strings.Fields(c.args)...); code != 0 || !strings.Contains(said, c.want) {
			t.Errorf("%s: exit code %d, want 0 and %q:\n%s", c.args, code, c.want, said)
		}
	}
}
