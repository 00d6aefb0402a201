package bench

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
)

// apartEnv is the environment variable that makes this test binary run as a load generator.
const apartEnv = "SIGNPOST_E2E_LOAD"

// apartLoad describes the lookups that a separate load generator process sends for one provider's content. It is passed to that process as
// JSON.
type apartLoad struct {
	Addr     string
	Conns    int
	Hits     float64
	Every    time.Duration
	Provider peer.ID
	Mhs      []multihash.Multihash
}

// start runs the load in a separate process, so that the publishers in this process do not delay its requests. The returned function
// ends the load and returns its measurements.
func (l apartLoad) start(t *testing.T) (stop func() loadFigures) {
	t.Helper()
	cmd, in, out := startSelf(t, apartEnv)
	t.Cleanup(func() { in.Close() }) // stops the load generator if the test fails before it calls stop
	answers, began := json.NewDecoder(out), false
	if err := json.NewEncoder(in).Encode(l); err != nil {
		t.Fatal(err)
	}
	if err := answers.Decode(&began); err != nil {
		t.Fatalf("load generator: %v", err)
	}
	start := time.Now()
	return func() (f loadFigures) {
		t.Helper()
		in.Close()
		f.elapsed = time.Since(start)
		if err := answers.Decode(&f.took); err != nil {
			t.Fatalf("load generator: %v", err)
		}
		if err := cmd.Wait(); err != nil {
			t.Fatalf("load generator: %v", err)
		}
		return f
	}
}

// runApart is the main function of a load generator process. It sends lookups until stdin is closed.
func runApart() int {
	var a apartLoad
	if err := json.NewDecoder(os.Stdin).Decode(&a); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 2
	}
	l := load{
		addr: a.Addr, conns: a.Conns, hits: a.Hits, every: a.Every, seed: fmt.Sprint(os.Getpid()), stocks: []stock{{a.Provider, a.Mhs}}, stop: new(atomic.Bool),
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		l.stop.Store(true)
	}()
	fmt.Println(true)
	f, err := l.run(time.Hour)
	if err == nil && f.undecided > 0 {
		err = fmt.Errorf("%d answers were 503 or partial", f.undecided)
	}
	if err == nil {
		err = json.NewEncoder(os.Stdout).Encode(f.took)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}
