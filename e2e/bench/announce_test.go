package bench

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// Parameters of TestBenchAnnounces.
const (
	floodIndexers   = 10
	floodPublishers = 10_000
	floodSenders    = 256
	floodRate       = 5000 // announces per second in the cases with a fixed rate
	floodTime       = 15 * time.Second
)

// TestBenchAnnounces measures an assigner's announce throughput and latency, both at a fixed rate and as fast as the senders can go.
// It runs with and without a journal. The fake indexers and the senders run in the test process, and compete with the assigner for
// CPU. It runs only with SIGNPOST_BENCH=1.
func TestBenchAnnounces(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	var table strings.Builder
	table.WriteString("| journal | asked for | announces/s | p50 | p99 | longest | us assigner CPU/announce | peak memory MiB | forwarded |\n")
	table.WriteString("|---|---|---|---|---|---|---|---|---|\n")
	for _, journal := range []bool{true, false} {
		for _, rate := range []int{floodRate, 0} {
			table.WriteString(floodAssigner(t, journal, rate))
		}
	}
	t.Logf("\n%s", table.String())
}

// floodAssigner sends announces to a new assigner at the given rate per second, and returns the results as a row of a Markdown table. A
// rate of 0 is unlimited.
func floodAssigner(t *testing.T, journal bool, rate int) string {
	dir := harness.WorkDir(t)
	ids := floodIDs(t)
	var fakes []*ownerIndexer
	for i := range floodIndexers {
		share := len(ids) / floodIndexers
		f := startOwner(t, harness.FloodPeer(t, fmt.Sprint("indexer ", i)), ids[i*share:(i+1)*share])
		fakes = append(fakes, f)
	}
	poolFile := ownerPool(t, dir, fakes...)
	args := []string{"assigner", "--listen", harness.AnyPort, "--listen-p2p", "none", "--listen-admin", harness.AnyPort, "--pool", poolFile}
	args = append(args, "--replication", "1")
	if journal {
		args = append(args, "--journal", filepath.Join(dir, "journal"))
	}
	p := harness.Spawn(t, dir, "assigner", args...)
	addr := strings.TrimPrefix(p.AwaitReady().HTTP, "http://")
	sendFlood(t, addr, ids, 0, time.Second) // warm up: the assigner polls the pool and opens its connections

	cpu := harness.CPUTime(t, p)
	before := taken(fakes)
	began := time.Now()
	took, last := sendFlood(t, addr, ids, rate, floodTime)
	elapsed := time.Since(began)
	used := harness.CPUTime(t, p) - cpu
	slices.Sort(took)
	untilLastHeads(t, fakes, last)
	asked := "as fast as possible"
	if rate > 0 {
		asked = fmt.Sprintf("%d/s", rate)
	}
	at := func(share float64) time.Duration {
		return took[int(share*float64(len(took)-1))].Round(10 * time.Microsecond)
	}
	return fmt.Sprintf("| %v | %s | %.0f | %v | %v | %v | %.0f | %d | %d |\n", journal, asked,
		float64(len(took))/elapsed.Seconds(), at(0.5), at(0.99), at(1), perUnit(used, len(took)), harness.PeakMemory(t,
			p)>>20, taken(fakes)-before)
}

func floodIDs(t testing.TB) []peer.ID {
	var ids []peer.ID
	for i := range floodPublishers {
		ids = append(ids, harness.FloodPeer(t, fmt.Sprint("publisher ", i)))
	}
	return ids
}

// floodHead returns a CID that encodes n, so that floodNumber can tell which of two heads is newer.
func floodHead(n uint64) cid.Cid {
	digest := sha256.Sum256(binary.BigEndian.AppendUint64(nil, n))
	binary.BigEndian.PutUint64(digest[:], n)
	mh, err := multihash.Encode(digest[:], multihash.SHA2_256)
	if err != nil {
		panic(err)
	}
	return cid.NewCidV1(cid.DagJSON, mh)
}

func floodNumber(c cid.Cid) uint64 { return binary.BigEndian.Uint64(c.Hash()[2:]) }

// sendFlood announces new heads for all publishers in rotation, over many connections, for the given duration. It returns the latency of
// each request and, for each publisher, the number that its last head encodes (see floodHead). If the rate is limited, latency is measured
// from the time at which the request was scheduled.
func sendFlood(t *testing.T, addr string, ids []peer.ID, rate int, during time.Duration) ([]time.Duration, map[peer.ID]uint64) {
	t.Helper()
	start := time.Now()
	var mu sync.Mutex
	var all []time.Duration
	var failed error
	last := make(map[peer.ID]uint64)
	var wg sync.WaitGroup
	for w := range floodSenders {
		wg.Go(func() {
			took, heads, err := floodFrom(addr, ids, w, rate, start, during)
			mu.Lock()
			defer mu.Unlock()
			all, failed = append(all, took...), errors.Join(failed, err)
			maps.Copy(last, heads)
		})
	}
	wg.Wait()
	if failed != nil {
		t.Fatal(failed)
	}
	return all, last
}

// floodFrom runs the w-th of the concurrent senders of sendFlood. No two senders share a publisher, so each publisher's heads are announced
// in order.
func floodFrom(
	addr string, ids []peer.ID, w, rate int, start time.Time, during time.Duration,
) (took []time.Duration, heads map[peer.ID]uint64, err error) {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, nil, err
	}
	heads = make(map[peer.ID]uint64)
	defer conn.Close()
	r := bufio.NewReader(conn)
	timer := time.NewTimer(0)
	defer timer.Stop()
	location := multiaddr.StringCast("/dns4/publisher.example/tcp/443/https")
	for n := 0; time.Since(start) < during; n++ {
		began := time.Now()
		if rate > 0 {
			began = start.Add(time.Duration(n*floodSenders+w) * time.Second / time.Duration(rate))
			timer.Reset(time.Until(began))
			<-timer.C
		}
		publisher := ids[(n*floodSenders+w)%(len(ids)/floodSenders*floodSenders)]
		heads[publisher] = uint64(time.Now().UnixNano())
		m := message.Message{Cid: floodHead(heads[publisher]), Addrs: []multiaddr.Multiaddr{
			multiaddr.Join(location, multiaddr.StringCast("/p2p/"+publisher.String())),
		}}
		body, err := m.EncodeCBOR()
		if err != nil {
			return took, heads, err
		}
		var b bytes.Buffer
		fmt.Fprintf(&b, "PUT /announce HTTP/1.1\r\nHost: %s\r\nContent-Type: application/octet-stream\r\nContent-Length: %d\r\n\r\n", addr, len(body))
		b.Write(body)
		if _, err := conn.Write(b.Bytes()); err != nil {
			return took, heads, err
		}
		resp, err := http.ReadResponse(r, nil)
		if err != nil {
			return took, heads, err
		}
		text, _ := io.ReadAll(resp.Body)
		if resp.StatusCode != http.StatusNoContent {
			return took, heads, fmt.Errorf("answered %d %s", resp.StatusCode, text)
		}
		took = append(took, time.Since(began))
	}
	return took, heads, nil
}

// untilLastHeads waits until the fake indexers have received the last head that was announced for each publisher.
func untilLastHeads(t *testing.T, fakes []*ownerIndexer, last map[peer.ID]uint64) {
	t.Helper()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for end := time.Now().Add(harness.Patience); ; {
		missing := len(last)
		for _, f := range fakes {
			f.mu.Lock()
			for publisher, head := range f.heads {
				if head == last[publisher] {
					missing--
				}
			}
			f.mu.Unlock()
		}
		if missing == 0 {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("the last announces of %d publishers were answered 204 and have not come", missing)
		}
		timer.Reset(100 * time.Millisecond)
		<-timer.C
	}
}
