package interop

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ipni/go-indexer-core"
	"github.com/ipni/index-provider/engine"
	"github.com/ipni/relayx"
)

// TestRelayStoresIndexOfStoretheindex runs storetheindex with Signpost's relay API as its value store. storetheindex must ingest a
// chain, and find the current content but not the removed content. It must return the same results after it is killed and restarted.
func TestRelayStoresIndexOfStoretheindex(t *testing.T) {
	t.Parallel()
	const token = "0123456789abcdef0123456789abcdef"
	file := filepath.Join(workDir(t), "token")
	if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
		t.Fatal(err)
	}
	_, ix := startDaemon(t, "indexer", "--data", filepath.Join(workDir(t), "data"), "--listen-relay", "127.0.0.1:0", "--relay-token-file", file,
		"--listen-admin", "127.0.0.1:0", "--listen-find", "none", "--listen-ingest", "none", "--listen-p2p", "none", "--freeze-at", "-1")
	relay := strings.Replace(ix.Relay, "://", "://relay:"+token+"@", 1)
	home, anyPort := workDir(t), "/ip4/127.0.0.1/tcp/0"
	init := theirs(t, "storetheindex", home, "init", "--no-bootstrap", "--store", "relayx",
		"--listen-admin", anyPort, "--listen-finder", anyPort, "--listen-ingest", anyPort, "--listen-p2p", anyPort)
	if out, err := init.CombinedOutput(); err != nil {
		t.Fatalf("storetheindex init: %v\n%s", err, out)
	}
	configure(t, filepath.Join(home, "config"), "Indexer", map[string]any{"FreezeAtPercent": -1, "RelayX": map[string]string{"ServerAddr": relay}})
	daemon := theirs(t, "storetheindex", home, "daemon")
	urls := startTheirs(t, 3, daemon)

	pub := startAnnouncing(t, urls["ingest"], engine.WithChainedEntries(100))
	removed, many, last := content{"removed", multihashes("relay removed", 1), overBitswap},
		content{"many", multihashes("relay many", 640), overGateway}, content{"last", multihashes("relay last", 3), overBitswap}
	pub.put(removed.contextID, removed.mhs, removed.md)
	pub.put(many.contextID, many.mhs, many.md)
	pub.remove(removed.contextID)
	pub.put(last.contextID, last.mhs, last.md)
	c := findClient(t, urls["find"])
	eventually(t, "the last advertisement is found", func(ctx context.Context) error {
		resp, err := c.Find(ctx, last.mhs[0])
		if err == nil && len(resp.MultihashResults) == 0 {
			err = errors.New("it is not")
		}
		return err
	})
	checkContents(t, c, pub.id, removed.gone(), many, last)

	// storetheindex cannot store content while the indexer behind the relay API is frozen. After the indexer is unfrozen, the next
	// sync must store that content.
	tell(t, "freeze", "--admin", ix.Admin)
	late := content{"late", multihashes("relay late", 20), overBitswap}
	pub.put(late.contextID, late.mhs, late.md)
	eventually(t, "storetheindex gives up", func(context.Context) error {
		if log, err := os.ReadFile(daemon.Stdout.(*os.File).Name()); err != nil || !strings.Contains(string(log), "Bailing early") {
			return fmt.Errorf("not yet: %v", err)
		}
		return nil
	})
	tell(t, "unfreeze", "--admin", ix.Admin)
	if status, text := ask(t, http.MethodPost, urls["admin"]+"/ingest/sync/"+pub.id.String(), nil); status != http.StatusAccepted {
		t.Errorf("sync: %d %s", status, text)
	}
	eventually(t, "the late advertisement is found", func(ctx context.Context) error {
		resp, err := c.Find(ctx, late.mhs[0])
		if err == nil && len(resp.MultihashResults) == 0 {
			err = errors.New("it is not")
		}
		return err
	})

	if err := daemon.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "storetheindex ends", func(context.Context) error {
		if err := daemon.Process.Signal(os.Interrupt); !errors.Is(err, os.ErrProcessDone) {
			return fmt.Errorf("signal: %v", err)
		}
		return nil
	})
	urls = startTheirs(t, 3, theirs(t, "storetheindex", home, "daemon"))
	checkContents(t, findClient(t, urls["find"]), pub.id, removed.gone(), many, last)

	// Use the client library directly. It must send the password from its URL, and report rejections.
	client := func(url string) *relayx.Client {
		c, err := relayx.NewClient(relayx.WithServerAddr(url))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	if values, found, err := client(relay).Get(many.mhs[0]); err != nil || !found || len(values) != 1 || values[0].ProviderID != pub.id {
		t.Errorf("the relay has %v %v %v", values, found, err)
	}
	value := indexer.Value{ProviderID: pub.id, ContextID: []byte("x"), MetadataBytes: []byte("x")}
	if err := client(ix.Relay).Put(value, many.mhs...); err == nil || !strings.Contains(err.Error(), "--relay-token-file") {
		t.Errorf("without the password: %v", err)
	}
}
