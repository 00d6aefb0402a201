package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// reference builds the reference implementation's indexer, which the module of interop
// names as a tool. It returns the path of the binary.
var reference = sync.OnceValues(func() (string, error) {
	if prebuilt := os.Getenv("SIGNPOST_HISTORY_REFERENCE"); prebuilt != "" {
		return prebuilt, nil
	}
	return buildReference("github.com/ipni/storetheindex")
})

// buildReference builds a program that e2e/interop/go.mod lists as a tool, and returns its path.
func buildReference(pkg string) (string, error) {
	file := filepath.Join(filepath.Dir(signpost), filepath.Base(pkg))
	cmd := exec.Command("go", "build", "-ldflags", "-s -w", "-o", file, pkg)
	cmd.Dir = "interop"
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%w\n%s", err, out)
	}
	return file, err
}

// joinReference starts an indexer of the reference implementation and adds it to the pool,
// where its module can be had.
func (w *world) joinReference(name string) string {
	program, err := reference()
	if err != nil || w.members[name] != nil {
		return "- " + fmt.Sprint(err)
	}
	find, ingest, admin, p2p := freeAddr(w.trial), freeAddr(w.trial), freeAddr(w.trial), freeAddr(w.trial)
	ix := &worldIndexer{reference: true, indexer: &indexer{
		dir: filepath.Join(w.dir, name), readyLine: readyLine{Find: "http://" + find, Ingest: "http://" + ingest, Admin: "http://" + admin},
	}}
	prepare := func(cmd *exec.Cmd) {
		cmd.Path, cmd.Args[0] = program, program
		cmd.Env = append(cmd.Env, "STORETHEINDEX_PATH="+ix.dir, "HOME="+ix.dir)
	}
	init := exec.Command(program, "init", "--no-bootstrap", "--use-assigner", "--store", "pebble",
		"--listen-finder", tcpMultiaddr(find), "--listen-ingest", tcpMultiaddr(ingest), "--listen-admin", tcpMultiaddr(admin), "--listen-p2p", tcpMultiaddr(p2p))
	prepare(init)
	if out, err := init.CombinedOutput(); err != nil {
		w.Fatalf("storetheindex init: %v\n%s", err, out)
	}
	neverFreezes(w, filepath.Join(ix.dir, "config"))
	ix.process = &process{t: w.trial, name: name, args: []string{"daemon"}, stderr: filepath.Join(w.dir, name+".log"), prepare: prepare}
	w.Cleanup(func() {
		if ix.running() {
			ix.kill()
		}
	})
	w.members[name], w.plain = ix, true
	ix.comeBack()
	return w.operator(append([]string{"add"}, strings.Fields(poolLine(ix.indexer))...)...)
}

// comeBack starts an indexer where it was, perhaps with another identity.
func (ix *worldIndexer) comeBack() {
	if !ix.reference {
		ix.args = ix.flags(hostport(ix.Find), hostport(ix.Ingest), hostport(ix.Admin))
		ix.launch()
		ix.readyLine = ix.ready()
		ix.returnedAt = time.Now()
		return
	}
	ix.launch()
	eventually(ix.t, ix.name+" serves", func() error {
		a, err := get(ix.Admin+"/status", "")
		if err != nil {
			return err
		}
		var status struct{ ID string }
		err = json.Unmarshal(a.body, &status)
		if err == nil && (a.status != http.StatusOK || status.ID == "") {
			err = errors.New(string(a.body))
		}
		ix.ID = status.ID
		return err
	})
}

func tcpMultiaddr(addr string) string {
	host, port, _ := net.SplitHostPort(addr)
	return "/ip4/" + host + "/tcp/" + port
}

// neverFreezes writes into a configuration that the disk of this machine is no matter.
func neverFreezes(w *world, file string) {
	text, err := os.ReadFile(file)
	if err != nil {
		w.Fatal(err)
	}
	var all map[string]any
	if err := json.Unmarshal(text, &all); err != nil {
		w.Fatal(err)
	}
	all["Indexer"].(map[string]any)["FreezeAtPercent"] = -1
	if text, err = json.Marshal(all); err == nil {
		err = os.WriteFile(file, text, 0o600)
	}
	if err != nil {
		w.Fatal(err)
	}
}
