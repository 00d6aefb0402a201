package interop

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// TestKuboFetchesFromAnotherKubo runs the commands in doc/reference/publish.md that advertise a Kubo node's pins. A second Kubo node,
// whose only router is the frontend, must then find and fetch the pinned content. The pool has the default policy, and allows private
// addresses because everything runs on loopback.
func TestKuboFetchesFromAnotherKubo(t *testing.T) {
	needKubo(t)
	page, err := os.ReadFile("../../doc/reference/publish.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?s)make kubo runs these commands -->\n```sh\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(blocks) != 3 {
		t.Fatalf("doc/reference/publish.md has %d blocks for make kubo, want 3", len(blocks))
	}
	copyKey, serve, advertise := blocks[0][1], blocks[1][1], blocks[2][1]

	pool := startPool(t, false)
	first, second := startKubo(t, pool.frontend.HTTP), startKubo(t, pool.frontend.HTTP)
	id := first.run("id", "--format", "<id>")[0]
	home, bin := filepath.Dir(first.repo), workDir(t)
	for name, target := range map[string]string{"ipfs": os.Getenv(kuboEnv), "signpost": binary} {
		if err := os.Symlink(target, filepath.Join(bin, name)); err != nil {
			t.Fatal(err)
		}
	}
	placeholders := strings.NewReplacer(
		"/ip4/203.0.113.7/tcp/4001", first.run("swarm", "addrs", "local")[0], ":3104", "127.0.0.1:0",
		"--announce http://INDEX:3000", "--announce "+pool.assigner.HTTP, "http://INDEX:3000", pool.frontend.HTTP)
	shell := func(ctx context.Context, script string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, "sh", "-euc", placeholders.Replace(script))
		cmd.Dir = home
		cmd.Env = append(first.command(ctx).Env, "PATH="+bin+":"+os.Getenv("PATH"))
		cmd.WaitDelay = patience
		return cmd
	}
	run := func(script string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		if out, err := shell(ctx, script).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
	}
	checkFound := func(cid string, want bool) {
		t.Helper()
		if got := second.run("routing", "findprovs", cid); slices.Contains(got, id) != want {
			t.Fatalf("providers of %s: got %q, want the first Kubo among them: %t", cid, got, want)
		}
	}

	files := filepath.Join(home, "files")
	writeFiles(t, files)
	root := first.run("add", "-rQ", files)[0]
	checkFound(root, false)

	run(copyKey)
	log, err := os.Create(filepath.Join(home, "publisher.log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	publisher := shell(t.Context(), "exec "+serve)
	publisher.Stderr = log
	publisher.Cancel = func() error { return publisher.Process.Signal(syscall.SIGTERM) }
	if err := publisher.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = publisher.Wait() })
	eventually(t, "the publisher serves", func(context.Context) error {
		if said, _ := os.ReadFile(log.Name()); !bytes.Contains(said, []byte("serving until interrupted")) {
			return fmt.Errorf("its output is %q", said)
		}
		return nil
	})
	run(advertise)
	checkFound(root, true)
	want, err := os.ReadFile(filepath.Join(files, "large"))
	if err != nil {
		t.Fatal(err)
	}
	if got := second.output("cat", root+"/large"); !bytes.Equal(got, want) {
		t.Errorf("got %d bytes that differ from the %d pinned bytes", len(got), len(want))
	}

	file := filepath.Join(home, "new")
	if err := os.WriteFile(file, []byte("pinned later"), 0o600); err != nil {
		t.Fatal(err)
	}
	later := first.run("add", "-Q", file)[0]
	first.run("pin", "rm", root)
	run(advertise)
	checkFound(later, true)
	checkFound(root, false)

	run("signpost publish --data ~/kubo-publisher --remove pins.txt --wait")
	checkFound(later, false)
}
