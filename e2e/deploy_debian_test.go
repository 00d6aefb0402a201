package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestDebian uses the Debian package to run an indexer, an assigner, a frontend and a publisher under a real systemd, which "make
// debian" starts. The pool has two replicas, with a second indexer and a second frontend outside systemd. No lookup may fail
// during a package upgrade.
func TestDebian(t *testing.T) {
	root := os.Getenv("DEBIAN")
	if root == "" {
		t.Skip("make debian runs it")
	}
	in := func(args ...string) string {
		t.Helper()
		return run(t, "nsenter", append([]string{"-t", os.Getenv("DEBIAN_INIT"), "-a"}, args...)...)
	}
	dir := harness.WorkDir(t)
	write := func(name, text string) {
		t.Helper()
		if err := errors.Join(os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o755), os.WriteFile(filepath.Join(root, name), []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("DPKG_DEB_COMPRESSOR_LEVEL", "1") // the highest compression level takes ten seconds per package
	for _, version := range []string{"v1.0.0", "v1.0.1"} {
		run(t, "../cmd/signpost/deploy/debian/build.sh", harness.Binary, runtime.GOARCH, version, root)
	}
	install := func(version string) {
		t.Helper()
		in("apt-get", "install", "-y", "-qq", "/signpost_"+version+"_"+runtime.GOARCH+".deb")
	}

	// Write the configuration files before the package is installed, and make them readable only by root.
	write("etc/signpost/index-secret", strings.Repeat("s", 32))
	outside := harness.StartIndexer(t, dir, "outside", "--assigned-only",
		"--index-secret", filepath.Join(root, "etc/signpost/index-secret"))
	const unit = "find=http://127.0.0.1:4000 ingest=http://127.0.0.1:4001 admin=http://127.0.0.1:4002"
	settings := map[string]string{
		"indexer.env": "SIGNPOST_ASSIGNED_ONLY=true\nSIGNPOST_INDEX_SECRET=/etc/signpost/index-secret\nSIGNPOST_ALLOW_PRIVATE=true\nSIGNPOST_FREEZE_AT=-1\nSIGNPOST_LISTEN_P2P=none\n" +
			"SIGNPOST_LISTEN_FIND=127.0.0.1:4000\nSIGNPOST_LISTEN_INGEST=127.0.0.1:4001\nSIGNPOST_LISTEN_ADMIN=127.0.0.1:4002\n",
		"assigner.env":  "SIGNPOST_REPLICATION=2\nSIGNPOST_LISTEN_P2P=none\n",
		"frontend.env":  "SIGNPOST_ASSIGNER=http://127.0.0.1:3001\nSIGNPOST_POOL=/etc/signpost/pool.txt\n",
		"publisher.env": "SIGNPOST_ANNOUNCE=http://127.0.0.1:3001\nSIGNPOST_FIND=http://127.0.0.1:3000\n",
		"pool.txt":      fmt.Sprintf("%s\nfind=%s ingest=%s admin=%s\n", unit, outside.Find, outside.Ingest, outside.Admin),
	}
	for name, text := range settings {
		write("etc/signpost/"+name, text)
	}
	replacer := strings.NewReplacer("./signpost_*_amd64.deb", "/signpost_1.0.0_"+runtime.GOARCH+".deb",
		"apt install", "apt-get install -y", "editor ", "test -s ")
	typed := func(page string) { // runs the commands that a page of the manual shows
		for _, text := range blocksFor(t, page, "make debian") {
			in("sh", "-euc", replacer.Replace(text))
		}
	}
	machine := debianMachine{t: t, root: root, run: in, write: write}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(in("journalctl", "--lines=60"))
		}
	})
	machine.addSlowBoot()
	in("sh", "-euc", replacer.Replace(blocksFor(t, "../doc/manual/install.md", "systemd; make debian")[0]))
	machine.checkStartOrder()
	machine.checkRestartAfterCrash()
	machine.checkSudo()
	machine.checkCertbot(blocksFor(t, "../doc/manual/install.md", "certificate authority; make debian")[0])
	in("systemctl", "disable", "--now", "signpost-serve") // the separate daemons use the same ports as signpost-serve
	typed("../doc/reference/poolfile.md")
	units := []string{"signpost-indexer", "signpost-assigner", "signpost-frontend", "signpost-publisher"}
	in(append([]string{"systemctl", "enable", "--now"}, units...)...)
	harness.Eventually(t, "the assigner and the frontend answer", func() error {
		_, err := harness.Get("http://127.0.0.1:3001/health", "")
		return errors.Join(err, harness.Miss("http://127.0.0.1:3000", harness.Multihashes("nobody has it", 1)[0], 404, ""))
	})

	write("srv/photos/hello.txt", "hello")
	in("chmod", "-R", "a+rX", "/srv/photos")
	published := in("signpost", "publish", "--data", "/var/lib/signpost-publisher", "/srv/photos", "--wait", "--wait-limit", "1m", "--json")
	if !strings.Contains(published, `"indexed"`) {
		t.Errorf("signpost publish: %s", published)
	}
	typed("../doc/reference/publish.md")
	find := harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort,
		"--assigner", "http://127.0.0.1:3001").AwaitReady().HTTP
	b := harness.NewLedger(t, "of Debian")
	b.Publish(50)
	b.Announce("http://127.0.0.1:3001")
	harness.Within(t, 2*harness.Patience, "two copies", func() error {
		for _, base := range []string{"http://127.0.0.1:4000", outside.Find} {
			if err := b.Want.Check(base); err != nil {
				return err
			}
		}
		return harness.Miss(find, harness.Multihashes("nobody has it", 1)[0], 404, "")
	})

	load := startSteadyLoad(t, "", find, b.Ads[0].Multihashes)
	before := in("pidof", "signpost")
	load.during("apt-get install of the next version", 0, func() {
		install("1.0.1")
		harness.Eventually(t, "all run again", func() error {
			in(append([]string{"systemctl", "is-active"}, units...)...)
			return harness.Miss("http://127.0.0.1:3000", harness.Multihashes("nobody has it", 1)[0], 404, "")
		})
	})
	for _, pid := range strings.Fields(in("pidof", "signpost")) {
		if strings.Contains(" "+before+" ", " "+pid+" ") {
			t.Errorf("process %s runs the program before the upgrade", pid)
		}
	}
	for name, text := range settings {
		if has, err := os.ReadFile(filepath.Join(root, "etc/signpost", name)); err != nil || string(has) != text {
			t.Errorf("%s is not what it was: %v\n%s", name, err, has)
		}
	}

	in("apt-get", "remove", "-y", "-qq", "signpost")
	if _, err := os.Stat(filepath.Join(root, "etc/signpost/indexer.env")); err != nil {
		t.Errorf("settings went with the package: %v", err)
	}
	in("apt-get", "purge", "-y", "-qq", "signpost")
	if _, err := os.Stat(filepath.Join(root, "etc/signpost/indexer.env")); err == nil {
		t.Error("settings are there after a purge")
	}
	if _, err := os.Stat(filepath.Join(root, "var/lib/signpost-indexer/store")); err != nil {
		t.Errorf("the index went with the package: %v", err)
	}
}
