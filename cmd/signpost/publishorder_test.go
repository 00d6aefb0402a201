package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"golang.org/x/sys/unix"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/cmd/signpost/internal/publisher"
)

// served starts a publisher that runs until the test ends. It returns when the publisher is ready.
func served(t *testing.T, args ...string) {
	t.Helper()
	pr, pw := io.Pipe()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- newApp(pw, io.Discard).RunContext(ctx, append([]string{"signpost", "publish", "--json", "--listen", "127.0.0.1:0"}, args...))
		_ = pw.Close()
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	events := json.NewDecoder(pr)
	for {
		var e struct{ Event string }
		if err := events.Decode(&e); err != nil {
			t.Fatalf("the publisher ended: %v", err)
		}
		if e.Event == "waiting" {
			go io.Copy(io.Discard, pr)
			return
		}
	}
}

// publishes runs `signpost publish` to completion, and returns its exit code and output.
func publishes(t *testing.T, args ...string) (code int, said string) {
	t.Helper()
	out, err := os.Create(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	code = run(append([]string{"signpost", "publish"}, args...), out, out)
	b, err := os.ReadFile(out.Name())
	if err != nil {
		t.Fatal(err)
	}
	return code, string(b)
}

// TestPublishForwardsChangesToRunningPublisher checks that a second `signpost publish` forwards its changes to the publisher that is
// already running in the data directory, even if the directory's path is very long. The second command must print the same output as it
// would if it ran alone.
func TestPublishForwardsChangesToRunningPublisher(t *testing.T) {
	if ranAside(t) {
		return
	}
	dir := t.TempDir()
	data := filepath.Join(dir, strings.Repeat("long-", 25), "data")
	t.Chdir(dir)
	for name, text := range map[string]string{"a": "a", "b": "b", "bad.car": "\x3a\xa2\x65roots"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var announces atomic.Int32
	starts := time.Now().Add(time.Second)
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if time.Now().Before(starts) {
			http.Error(w, "it starts", http.StatusServiceUnavailable)
			return
		}
		announces.Add(1)
	}))
	t.Cleanup(receiver.Close)
	served(t, "--data", data, "--announce", receiver.URL, "--find", "none")
	for _, c := range []struct {
		args string
		code int
		says string
	}{
		{"--list", 0, "nothing is published yet"},
		{"a", 0, "published a: root bafk"},
		{"a b", 0, "unchanged a: root bafk"},
		{"bad.car", 1, "signpost: publish"},
		{"a bad.car", 1, "signpost: not published: bad.car"},
		{"--list", 0, filepath.Join(dir, "b")},
		{"--list --json", 0, `"name":"` + filepath.Join(dir, "a")},
		{"--remove b", 0, "removed b"},
		{"--remove b", 1, "nothing is removed"},
		{"--remove base64:AQID", 0, "removed base64:AQID"},
		{"--wait a", 2, "--wait requires --find"},
	} {
		args := append(strings.Fields(c.args), "--data", data)
		if strings.Contains(c.args, "--wait") {
			args = append(args, "--find", "none")
		}
		if code, said := publishes(t, args...); code != c.code || !strings.Contains(said, c.says) {
			t.Errorf("%s: status %d, want %d with %q:\n%s", c.args, code, c.code, c.says, said)
		}
	}
	for end := time.Now().Add(time.Minute); announces.Load() == 0; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("a receiver that came up later was never told")
		}
	}
}

// TestPublishAnnouncesManyPathsOnce checks that publishing many paths in one command causes exactly one announce of a new head. The
// periodic retry may add one announce per interval.
func TestPublishAnnouncesManyPathsOnce(t *testing.T) {
	start := time.Now() // before the retry timer starts
	dir := t.TempDir()
	var mu sync.Mutex
	var heads []cid.Cid
	receiver := httptest.NewServer(message.NewHandler(func(_ context.Context, a message.Announce) error {
		mu.Lock()
		defer mu.Unlock()
		heads = append(heads, a.Head)
		return nil
	}))
	announced := func() []cid.Cid {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(heads)
	}
	t.Cleanup(receiver.Close)
	args := []string{"--data", filepath.Join(dir, "data")}
	served(t, append(args, "--announce", receiver.URL, "--find", "none")...)
	for n := range 100 {
		file := filepath.Join(dir, fmt.Sprint(n))
		if err := os.WriteFile(file, []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		args = append(args, file)
	}
	// Publish one path first. From then on, the publisher announces each change.
	if code, said := publishes(t, args[:3]...); code != 0 {
		t.Fatal(said)
	}
	before := announced()
	if len(before) == 0 {
		t.Fatal("the first path was not announced")
	}
	if code, said := publishes(t, args...); code != 0 {
		t.Fatal(said)
	}
	got := len(slices.DeleteFunc(announced(), before[0].Equals))
	most := 1 + int(time.Since(start)/publisher.AnnounceRetryInterval)
	if got < 1 || got > most {
		t.Errorf("%d announces of a new head, want at least 1 and at most %d", got, most)
	}
}

// TestPublishWarnsAboutAddressWithPath checks the warning for an address with a path. Clients drop the path, and would not find the
// content.
func TestPublishWarnsAboutAddressWithPath(t *testing.T) {
	for at, want := range map[string]bool{"https://pub.example.com/signpost": true, "https://pub.example.com": false} {
		content := filepath.Join(t.TempDir(), "a")
		if err := os.WriteFile(content, []byte("a"), 0o600); err != nil {
			t.Fatal(err)
		}
		receiver := httptest.NewServer(http.NotFoundHandler()) // rejects the announce with 404, which makes the command exit
		t.Cleanup(receiver.Close)
		_, said := publishes(t, "--data", t.TempDir(), "--listen", "127.0.0.1:0", "--announce", receiver.URL, "--find", "none", "--publisher-addr", at, content)
		if strings.Contains(said, "clients drop the path of /dns/pub.example.com/tcp/443/https/http-path/%2Fsignpost") != want || strings.Contains(said, "--provider-addr") != want {
			t.Errorf("%s: %s", at, said)
		}
	}
}

// TestPublishServesAfterWaitingRunEnds starts a long-running publisher while a `publish --wait` command is using the same data
// directory. The publisher must start serving when that command ends, so that the content stays available.
func TestPublishServesAfterWaitingRunEnds(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "a")
	if err := os.WriteFile(file, []byte("a"), 0o600); err != nil {
		t.Fatal(err)
	}
	index := httptest.NewServer(http.NotFoundHandler()) // an index that never finds the content, so --wait keeps waiting
	t.Cleanup(index.Close)
	start := func(args ...string) (events *json.Decoder, end func()) {
		pr, pw := io.Pipe()
		ctx, cancel := context.WithCancel(t.Context())
		args = append([]string{"signpost", "publish", "--json", "--data", filepath.Join(dir, "data"), "--listen", "127.0.0.1:0", "--announce", "none"}, args...)
		ended := make(chan struct{})
		go func() {
			_ = pw.CloseWithError(newApp(pw, io.Discard).RunContext(ctx, args))
			close(ended)
		}()
		return json.NewDecoder(pr), func() { cancel(); _ = pr.Close(); <-ended }
	}
	await := func(events *json.Decoder, want string) {
		for e := (struct{ Event string }{}); e.Event != want; {
			if err := events.Decode(&e); err != nil {
				t.Fatalf("no %q: %v", want, err)
			}
		}
	}
	first, end := start("--find", index.URL, "--wait", file)
	defer end()
	await(first, "added")
	second, endSecond := start("--find", "none")
	defer endSecond()
	await(second, "trouble")
	end()
	await(second, "waiting")
}

// TestPublishRequestsOverSocket checks that only this user can access the control socket, and that requests of any length or version get a
// response. An idle connection must not block the shutdown.
func TestPublishRequestsOverSocket(t *testing.T) {
	data := t.TempDir()
	served(t, "--data", data, "--announce", "none", "--find", "none")
	socket := filepath.Join(data, "socket")
	if info, err := os.Stat(socket); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("socket: %v, %v", info, err)
	}
	if _, err := net.Dial("unix", socket); err != nil { // this connection stays idle
		t.Fatal(err)
	}
	list := `{"List":true,"Dir":"%s"}`
	for _, c := range []struct {
		order  string
		status byte
		says   string
	}{
		// This request is 512 bytes long, so it exactly fills the JSON decoder's first read.
		{fmt.Sprintf(list, strings.Repeat("x", 512+2-len(list))), 0, "nothing is published yet"},
		{`{"List":true,"Later":1}`, 1, "a different version"},
	} {
		conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket, Net: "unix"})
		if err != nil {
			t.Fatal(err)
		}
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := conn.WriteMsgUnix([]byte("\n"), unix.UnixRights(int(w.Fd()), int(w.Fd())), nil); err != nil {
			t.Fatal(err)
		}
		w.Close()
		fmt.Fprintln(conn, c.order)
		status, _ := io.ReadAll(conn)
		said, _ := io.ReadAll(r)
		if len(status) != 1 || status[0] != c.status || !strings.Contains(string(said), c.says) {
			t.Errorf("%d bytes: status %v, %s", len(c.order), status, said)
		}
		conn.Close()
		r.Close()
	}
}

func TestPublishCommandIsOneChange(t *testing.T) {
	if ranAside(t) {
		return
	}
	data, dir := t.TempDir(), t.TempDir()
	served(t, "--data", data, "--announce", "none", "--find", "none")
	var paths []string
	for n := range 20 {
		path := filepath.Join(dir, fmt.Sprint(n))
		if err := os.WriteFile(path, []byte(path), 0o600); err != nil {
			t.Fatal(err)
		}
		paths = append(paths, path)
	}
	for n, args := range [][]string{paths, {"--remove", dir}} {
		if code, said := publishes(t, append(args, "--data", data)...); code != 0 {
			t.Fatal(said)
		}
		manifest, err := os.ReadFile(filepath.Join(data, "manifest"))
		if changes := strings.Count(string(manifest), "\n") - 1; err != nil || changes != n+1 {
			t.Errorf("%d changes after %d commands, error %v; want one for each", changes, n+1, err)
		}
	}
}
