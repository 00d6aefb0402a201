package transfer_test

import (
	"bytes"
	"encoding/gob"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/storetest"
	"github.com/signpost-index/signpost/store/internal/transfer"
)

// BenchmarkStream compares the parts of the stream with storing the same advertisements, which omits fetching and verifying them. An
// operation is one advertisement, and the times are in microseconds. No time includes syncs.
func BenchmarkStream(b *testing.B) {
	cases := []struct {
		name                  string
		size, batch, segments int
	}{
		{name: "live", size: 10, batch: 1},
		{name: "live after 200 segments", size: 10, batch: 1, segments: 200},
		{name: "tiny backlog", size: 1, batch: 256},
		{name: "large backlog", size: 50_000, batch: 4},
	}
	for _, bench := range cases {
		b.Run(bench.name, func(b *testing.B) {
			c := &chain{publisher: peerID(1), addrs: []string{"/dns/example.org/tcp/443/https"}}
			openOwner := func() *owner {
				return newOwner(openWith(b, engine.Config{Dir: "data", FS: vfs.NewMem(), SyncEvery: time.Hour}), c)
			}
			p := newPipe(c, openOwner(), openOwner())
			for range bench.segments {
				p.reader.ingest(c, 1)
				storetest.Must(b, p.reader.reader.Logs.Seal(c.publisher, p.reader.reader.Logs.OpenSegment(c.publisher)))
				p.follower.follow(c, p.reader)
			}
			for done := 0; done < b.N; done += bench.batch {
				p.store(min(bench.batch, b.N-done), uint64(bench.size))
				p.drain()
			}
			for name, elapsed := range p.elapsed {
				b.ReportMetric(float64(elapsed.Nanoseconds())/1000/float64(b.N), name)
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

// pipe connects two owners, and measures their work.
type pipe struct {
	c                *chain
	reader, follower *owner
	encoder          *gob.Encoder
	decoder          *gob.Decoder
	elapsed          map[string]time.Duration
}

func newPipe(c *chain, reader, follower *owner) *pipe {
	reader.stream.SetFollowed(c.publisher, true)
	wire := new(bytes.Buffer)
	return &pipe{
		c: c, reader: reader, follower: follower,
		encoder: gob.NewEncoder(wire), decoder: gob.NewDecoder(wire), elapsed: make(map[string]time.Duration),
	}
}

func (p *pipe) measure(name string, fn func() error) {
	start := time.Now()
	err := fn()
	p.elapsed[name] += time.Since(start)
	storetest.Must(p.reader.t, err)
}

// store reads some additions in one walk, and stores them newest first.
func (p *pipe) store(ads int, size uint64) {
	var walk []reconcile.Advertisement
	var entries [][]multihash.Multihash
	for range ads {
		a := p.c.add(size)
		walk, entries = append(walk, a.Advertisement), append(entries, storetest.MHs(a.first, size))
	}
	slices.Reverse(walk)
	p.measure("store", func() error {
		p.reader.record(p.c, walk...)
		for i, ad := range walk {
			upload, err := p.reader.reader.Begin(p.c.publisher, ad.CID)
			if err != nil {
				return err
			}
			storetest.Must(p.reader.t, upload.Put(entries[i]), upload.Commit())
			upload.Close()
		}
		return nil
	})
	storetest.Must(p.reader.t, p.reader.s.Sync())
}

// drain applies updates until there are none. It includes the last request, which a daemon also makes.
func (p *pipe) drain() {
	for {
		var sent, received transfer.Cursor
		var update, arrived transfer.Update
		p.measure("cursor", func() error {
			sent = p.follower.stream.Cursor(p.c.publisher, true)
			return nil
		})
		p.measure("gob", func() error { return errors.Join(p.encoder.Encode(&sent), p.decoder.Decode(&received)) })
		p.measure("beyond", func() (err error) {
			update, err = p.reader.stream.Beyond(p.c.publisher, received)
			return err
		})
		if !update.Advances(received) {
			return
		}
		p.measure("gob", func() error { return errors.Join(p.encoder.Encode(&update), p.decoder.Decode(&arrived)) })
		p.measure("apply", func() error { return p.follower.stream.Apply(p.follower.t.Context(), p.c.publisher, sent, &arrived) })
	}
}
