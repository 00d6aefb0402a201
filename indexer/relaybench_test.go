package indexer

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"testing"

	"github.com/signpost-index/signpost/internal/features/relay"
)

// BenchmarkRelay measures one client that sends chunks sequentially and waits for each to be durable. The requests are encoded in
// advance.
func BenchmarkRelay(b *testing.B) {
	const chunk, bodies = 16384, 32
	cfg := Config{DataDir: b.TempDir(), Key: newKey(b), FreezePercent: -1, Relay: listenAny(b)}
	ix, err := Open(cfg)
	if err != nil {
		b.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- ix.Run(ctx) }()
	b.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			b.Error(err)
		}
		if err := ix.Close(); err != nil {
			b.Error(err)
		}
	})
	rng := rand.NewChaCha8([32]byte{})
	encoded := make([][]byte, bodies)
	for n := range encoded {
		entries := make([][]byte, chunk)
		for i := range entries {
			entries[i] = append(make([]byte, 0, 34), 0x12, 0x20)[:34]
			_, _ = rng.Read(entries[i][2:])
		}
		if encoded[n], err = json.Marshal(map[string]any{"entries": entries, "metadata": []byte{0x80, 0x12}}); err != nil {
			b.Fatal(err)
		}
	}
	url := base(cfg.Relay) + relay.Path + "/ingest/" + ix.ID().String()
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	n := 0
	for b.Loop() {
		// Each context has five chunks, like a large advertisement.
		req, err := http.NewRequestWithContext(ctx, http.MethodPut, fmt.Sprintf("%s/%08d", url, n/5), bytes.NewReader(encoded[n%bodies]))
		if err != nil {
			b.Fatal(err)
		}
		resp, err := client.Do(req)
		if err != nil {
			b.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusAccepted {
			b.Fatal(resp.Status)
		}
		n++
	}
	b.ReportMetric(float64(n)*chunk/b.Elapsed().Seconds(), "multihashes/s")
	b.ReportMetric(0, "ns/op")
}
