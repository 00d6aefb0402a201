package interop

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
)

// TestMigrationRunsNewIndexerBesideOld starts a storetheindex that copies its advertisements to a mirror directory. It converts that
// daemon's configuration with "signpost config import", and starts a Signpost indexer with the result. The new indexer must discover
// the old indexer's publishers, and must not use the old indexer's ports or write to its mirror. "signpost compare" must find no
// difference, even against an indexstar with an outdated provider list, and must cause no errors in the old indexer's log.
func TestMigrationRunsNewIndexerBesideOld(t *testing.T) {
	t.Parallel()
	home, mirror := workDir(t), filepath.Join(workDir(t), "mirror")
	args := []string{"init", "--no-bootstrap"}
	for flag, port := range freePorts(t, "admin", "finder", "ingest", "p2p") {
		args = append(args, "--listen-"+flag, "/ip4/127.0.0.1/tcp/"+port)
	}
	if out, err := theirs(t, "storetheindex", home, args...).CombinedOutput(); err != nil {
		t.Fatalf("storetheindex init: %v\n%s", err, out)
	}
	config := filepath.Join(home, "config")
	configure(t, config, "Indexer", map[string]any{"FreezeAtPercent": -1})
	configure(t, config, "Ingest", map[string]any{"AdvertisementMirror": map[string]any{
		"Write": true, "Storage": map[string]any{"Type": "local", "Local": map[string]any{"BasePath": mirror}},
	}})
	daemon := theirs(t, "storetheindex", home, "daemon")
	old := startTheirs(t, 3, daemon)
	star := startTheirs(t, 2, theirs(t, "indexstar", workDir(t), "--listen", "127.0.0.1:0", "--metrics", "127.0.0.1:0",
		"--backends", old["find"], "--providersBackends", old["find"]))["finder"]
	pub := startAnnouncing(t, old["ingest"])
	want := content{"first", multihashes("beside", 30), overBitswap}
	head := pub.put(want.contextID, want.mhs, want.md)
	waitIndexed(t, findClient(t, old["find"]), pub.id, head)
	eventually(t, "the old indexer writes its mirror", func(context.Context) error {
		if !strings.Contains(filesOf(t, mirror), head.String()+".car") {
			return errors.New("the advertisement is not there")
		}
		return nil
	})
	before := filesOf(t, mirror)

	settings := filepath.Join(workDir(t), "signpost.yaml")
	if err := os.WriteFile(settings, tell(t, "config", "import", config), 0o600); err != nil {
		t.Fatal(err)
	}
	tell(t, "config", "check", "--config", settings)
	if notes := string(tell(t, "config", "import", config, "--json")); strings.Contains(notes, "has such a setting") {
		t.Errorf("config import does not know all settings that storetheindex init writes: %s", notes)
	}
	importing := map[string][]byte{"indexer": []byte(old["find"])}
	plain, ix := startDaemon(t, "indexer", "--config", settings)
	if status, text := ask(t, http.MethodPost, ix.Admin+"/importproviders", importing); status != http.StatusBadGateway || !strings.Contains(string(text), "--allow-private") {
		t.Errorf("import from a loopback address: %d %s", status, text)
	}
	plain.stop(t)
	_, ix = startDaemon(t, "indexer", "--config", settings, "--allow-private")
	post(t, http.MethodPost, ix.Admin+"/importproviders", importing)
	waitIndexed(t, findClient(t, ix.Find), pub.id, head)
	checkContents(t, findClient(t, ix.Find), pub.id, want)

	manifest := filepath.Join(workDir(t), "cids.txt")
	if err := os.WriteFile(manifest, []byte(want.mhs[0].B58String()), 0o600); err != nil {
		t.Fatal(err)
	}
	tell(t, "compare", old["find"], ix.Find, star, "--manifest", manifest)
	if after := filesOf(t, mirror); after != before {
		t.Errorf("the mirror of the old indexer was\n%snow it is\n%s", before, after)
	}
	log, err := os.ReadFile(daemon.Stdout.(*os.File).Name())
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(log)) {
		if strings.Contains(line, `"level":"error"`) {
			t.Errorf("the old indexer logs %s", line)
		}
	}
}

// lastPort counts the ports that freePorts has tried.
var lastPort atomic.Int32

// freePorts returns an unused port for each name. The ports are below the kernel's ephemeral range, so that the
// connections of parallel tests cannot take them.
func freePorts(t *testing.T, names ...string) map[string]string {
	t.Helper()
	const firstPort, endPort = 15000, 20000
	// Keep other tests from forking while a port is being probed. The child would inherit the socket and briefly keep the port bound.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	ports := make(map[string]string)
	for len(ports) < len(names) {
		port := firstPort + int(lastPort.Add(1))
		if port >= endPort {
			t.Fatal("no port is free")
		}
		if ln, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port)); err == nil {
			_ = ln.Close()
			ports[names[len(ports)]] = strconv.Itoa(port)
		}
	}
	return ports
}

// filesOf lists the files below a directory, with the times of their last changes.
func filesOf(t *testing.T, dir string) string {
	t.Helper()
	var all strings.Builder
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err == nil {
			all.WriteString(path + " " + info.ModTime().String() + "\n")
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all.String()
}
