package mirror

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	carv2 "github.com/ipld/go-car/v2"

	"github.com/signpost-index/signpost/ingest/schema"
)

// memory is a read-only, in-memory mirror location with arbitrary files.
type memory map[string][]byte

func (m memory) Move(context.Context, string, string) error { return errors.New("read only") }
func (m memory) Get(_ context.Context, name string, limitBytes int64) (io.ReadCloser, error) {
	b, ok := m[name]
	if !ok {
		return nil, ErrNotFound
	}
	if limitBytes > 0 {
		b = b[:min(int64(len(b)), limitBytes)]
	}
	return io.NopCloser(bytes.NewReader(b)), nil
}
func (m memory) Has(_ context.Context, name string) (bool, error) { return m[name] != nil, nil }
func (m memory) Close()                                           {}

// mirrorOf returns a mirror that has content as the ad's .car file. If zipped is not nil, it is the ad's .car.gz file.
func mirrorOf(t testing.TB, ad cid.Cid, content, zipped []byte) *Mirror {
	t.Helper()
	cfg, err := Config{MaxFileBytes: 4 << 20, Uncompressed: zipped == nil}.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	fs := memory{ad.String() + ".car": content}
	if zipped != nil {
		fs[ad.String()+".car.gz"] = zipped
	}
	m := newMirror(cfg, fs)
	return m
}

// readAll reads an ad and its entries, and checks the guarantees for readers: every block matches its CID, and Next keeps returning its
// first error.
func readAll(t testing.TB, m *Mirror, ad cid.Cid) (blocks int, err error) {
	t.Helper()
	b, adErr := m.Ad(t.Context(), ad)
	if adErr == nil && schema.CheckBlock(ad, b) != nil {
		t.Fatal("the ad has other bytes")
	}
	e, err := m.Entries(t.Context(), ad)
	if (adErr == nil) != (err == nil) {
		t.Fatalf("Ad: %v, Entries: %v", adErr, err)
	}
	if err != nil {
		return 0, err
	}
	defer e.Close()
	for {
		c, b, err := e.Next()
		if err == io.EOF {
			return blocks, nil
		}
		if err != nil {
			if _, _, again := e.Next(); again != err {
				t.Fatalf("error %v became %v", err, again)
			}
			return blocks, err
		}
		if schema.CheckBlock(c, b) != nil {
			t.Fatal("a block has other bytes")
		}
		blocks++
	}
}

func zip(b []byte) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	w.Write(b)
	w.Close()
	return out.Bytes()
}

func TestReadOfTruncatedFileIsNeverWrong(t *testing.T) {
	blocks := []block{blockOf(1, 100), blockOf(2, 200), blockOf(3, 50)}
	whole := writeAsReference(t, filepath.Join(t.TempDir(), "x"), blocks)
	zipped := zip(whole)
	for _, tt := range []struct {
		name string
		file []byte
		gzip bool
	}{{"plain", whole, false}, {"gzip", zipped, true}} {
		for n := range tt.file {
			m := mirrorOf(t, blocks[0].c, tt.file[:n], nil)
			if tt.gzip {
				m = mirrorOf(t, blocks[0].c, nil, tt.file[:n])
			}
			if got, err := readAll(t, m, blocks[0].c); err != nil && !errors.Is(err, ErrCorrupt) {
				t.Errorf("%s, %d bytes: %d blocks, %v", tt.name, n, got, err)
			}
		}
	}
}

func TestReadNeverServesFlippedBit(t *testing.T) {
	blocks := []block{blockOf(1, 100), blockOf(2, 200), blockOf(3, 50)}
	whole := writeAsReference(t, filepath.Join(t.TempDir(), "x"), blocks)
	for i := range whole {
		file := bytes.Clone(whole)
		file[i] ^= 1 << (i % 8)
		readAll(t, mirrorOf(t, blocks[0].c, file, nil), blocks[0].c)
	}
}

func TestHostileFilesAreCorrupt(t *testing.T) {
	good := adOf(1, 2)
	dir := t.TempDir()
	file := func(blocks ...block) []byte { return writeAsReference(t, filepath.Join(dir, "x"), blocks) }
	lie := block{good[0].c, []byte("something else")}
	header := func(h carv2.Header, rest []byte) []byte {
		var b bytes.Buffer
		b.Write(carv2.Pragma)
		h.WriteTo(&b)
		return append(b.Bytes(), rest...)
	}
	weak := block{cid.NewCidV1(cid.DagCBOR, []byte("\x11\x04iden")), []byte("iden")}
	for name, content := range map[string][]byte{
		"empty":              {},
		"text":               []byte("<html>not a CAR</html>"),
		"another ad":         file(adOf(2, 2)...),
		"ad with other text": file(lie, good[1]),
		"ad twice large":     file(block{good[0].c, make([]byte, schema.MaxAdBytes+1)}),
		"no roots":           header(carv2.NewHeader(17), []byte("\x11\xa2\x65roots\x80\x67version\x01")),
		"no version":         header(carv2.NewHeader(8), []byte("\x07\xa1\x65roots\x80")),
		"payload far away":   header(carv2.Header{DataOffset: 1 << 40, DataSize: 100}, nil),
		"header of 4 GiB":    {0xff, 0xff, 0xff, 0xff, 0x0f, 0xa2},
		"endless varint":     bytes.Repeat([]byte{0xff}, 100),
	} {
		t.Run(name, func(t *testing.T) {
			for _, m := range []*Mirror{mirrorOf(t, good[0].c, content, nil), mirrorOf(t, good[0].c, nil, zip(content))} {
				if n, err := readAll(t, m, good[0].c); n != 0 || !errors.Is(err, ErrCorrupt) || errors.Is(err, io.EOF) {
					t.Errorf("%d blocks, %v", n, err)
				}
			}
		})
	}
	for name, content := range map[string][]byte{
		"entries with other text": file(good[0], block{good[1].c, []byte("x")}),
		"section of 4 GiB":        append(file(good[0])[:51:51], cutIndex(file(good[0]), 0xff, 0xff, 0xff, 0xff, 0x0f)...),
		"weak hash":               append(file(good[0])[:51:51], cutIndex(file(good[0]), append([]byte{byte(weak.c.ByteLen() + 4)}, append(weak.c.Bytes(), weak.data...)...)...)...),
	} {
		t.Run(name, func(t *testing.T) {
			content = grown(content)
			if n, err := readAll(t, mirrorOf(t, good[0].c, content, nil), good[0].c); n != 0 || !errors.Is(err, ErrCorrupt) {
				t.Errorf("%d blocks, %v", n, err)
			}
		})
	}
}

// cutIndex returns the payload of a CARv2 file, without header and index, followed by the bytes in more.
func cutIndex(file []byte, more ...byte) []byte {
	var h carv2.Header
	if _, err := h.ReadFrom(bytes.NewReader(file[carv2.PragmaSize:])); err != nil {
		panic(err)
	}
	return append(bytes.Clone(file[h.DataOffset:h.DataOffset+h.DataSize]), more...)
}

// grown returns a CARv2 file whose header declares all remaining bytes of file as its payload.
func grown(file []byte) []byte {
	var b bytes.Buffer
	b.Write(carv2.Pragma)
	h := carv2.NewHeader(uint64(len(file) - 51))
	h.WriteTo(&b)
	return append(b.Bytes(), file[51:]...)
}

// TestReadRejectsGzipBomb reads small gzip files that expand to 64 MiB, either of zeros or of tiny blocks. The read must fail with
// ErrCorrupt, and must allocate less than the expanded size.
func TestReadRejectsGzipBomb(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	ad := blockOf(1, 100)
	start := writeAsReference(t, filepath.Join(t.TempDir(), "x"), []block{ad})
	tiny := blockOf(2, 1)
	section := append([]byte{37}, append(tiny.c.Bytes(), tiny.data...)...)
	for name, bomb := range map[string][]byte{
		// The four bytes are a varint that declares a block of 4 MiB.
		"one block":   append(cutIndex(start, 0x80, 0x80, 0x80, 0x02), make([]byte, 64<<20)...),
		"many blocks": cutIndex(start, bytes.Repeat(section, 64<<20/len(section))...),
	} {
		t.Run(name, func(t *testing.T) {
			zipped := zip(grown(append(make([]byte, 51), bomb...)))
			m := mirrorOf(t, ad.c, nil, zipped)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			e := entries(t, m, ad.c)
			_, err := e.Block(blockOf(3, 1).c)
			runtime.ReadMemStats(&after)
			if !errors.Is(err, ErrCorrupt) {
				t.Errorf("%v", err)
			}
			if took := after.TotalAlloc - before.TotalAlloc; took > 48<<20 {
				t.Errorf("%d bytes were allocated", took)
			}
		})
	}
}

// TestReadTimesOutOnHungBucket covers an S3 server that stalls before the headers, before the body, or within the body. The read must fail,
// but not with ErrNotFound or ErrCorrupt, because a retry may succeed.
func TestReadTimesOutOnHungBucket(t *testing.T) {
	for name, sent := range map[string]int{"no answer": -1, "no bytes": 0, "few bytes": 2000} {
		t.Run(name, func(t *testing.T) {
			blocks := []block{blockOf(1, 4000)}
			file := writeAsReference(t, filepath.Join(t.TempDir(), "x"), blocks)
			srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method != http.MethodGet {
					return // respond with 200 to the check that the bucket exists
				}
				if sent >= 0 {
					w.Header().Set("Content-Length", fmt.Sprint(len(file)))
					w.Header().Set("Last-Modified", time.Unix(0, 0).UTC().Format(http.TimeFormat))
					w.Write(file[:sent])
					w.(http.Flusher).Flush()
				}
				<-r.Context().Done()
			}))
			t.Cleanup(srv.Close)
			m := openAs(t, Config{URL: "s3://ads?endpoint=" + srv.URL, StallTimeout: 50 * time.Millisecond, Uncompressed: true})
			if _, err := m.Ad(t.Context(), blocks[0].c); err == nil || errors.Is(err, ErrNotFound) || errors.Is(err, ErrCorrupt) {
				t.Errorf("%v, want an error that may pass", err)
			}
		})
	}
}

// TestReadTreatsForbiddenAsNotFound checks that 403 is treated as "not found". S3 returns it for a missing object if the
// client may not list the bucket.
func TestReadTreatsForbiddenAsNotFound(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		_, _ = io.WriteString(w, "<Error><Code>AccessDenied</Code></Error>")
	}))
	t.Cleanup(srv.Close)
	m := openAs(t, Config{URL: "s3://ads?endpoint=" + srv.URL})
	if _, err := m.Ad(t.Context(), blockOf(1, 1).c); !errors.Is(err, ErrNotFound) {
		t.Errorf("%v", err)
	}
}

func TestReadDistinguishesOtherErrors(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		_, _ = io.WriteString(w, "<Error><Code>InvalidAccessKeyId</Code></Error>")
	}))
	t.Cleanup(srv.Close)
	m := openAs(t, Config{URL: "s3://ads?endpoint=" + srv.URL})
	ad := blockOf(1, 1).c
	if _, err := m.Ad(t.Context(), ad); err == nil || errors.Is(err, ErrNotFound) || errors.Is(err, ErrCorrupt) {
		t.Errorf("forbidden: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	dir := t.TempDir()
	os.WriteFile(filepath.Join(dir, ad.String()+".car"), nil, 0o644)
	if _, err := openAs(t, Config{URL: dir}).Ad(ctx, ad); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
}

// FuzzFile reads arbitrary bytes as the file of an ad, both uncompressed and compressed.
func FuzzFile(f *testing.F) {
	blocks := []block{blockOf(1, 5), blockOf(2, 9)}
	path := filepath.Join(f.TempDir(), "x")
	for _, opts := range [][]carv2.Option{{carv2.WriteAsCarV1(true)}, {carv2.UseDataPadding(5)}} {
		file, err := writeCAR(path, blocks, opts...)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(file)
		f.Add(zip(file))
	}
	ad := blocks[0].c
	content := memory{}
	m := mirrorOf(f, ad, nil, nil)
	m.files = content
	f.Fuzz(func(t *testing.T, file []byte) {
		for _, suffix := range []string{".car", ".car.gz"} {
			clear(content)
			content[ad.String()+suffix] = file
			if _, err := readAll(t, m, ad); err != nil && !errors.Is(err, ErrCorrupt) {
				t.Errorf("%v", err)
			}
		}
	})
}
