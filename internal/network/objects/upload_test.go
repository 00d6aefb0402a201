package objects

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/signpost-index/signpost/internal/testutil/s3test"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

func TestMain(m *testing.M) {
	// With explicit credentials the client never asks an instance metadata service.
	os.Setenv("AWS_ACCESS_KEY_ID", "test")
	os.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	os.Exit(m.Run())
}

// strictBucket opens a bucket with Object Lock and a size limit. If intercept is not nil, the server passes each request to it first,
// and does not handle the request if intercept returns true.
func strictBucket(t *testing.T, intercept func(http.ResponseWriter, *http.Request) bool) *bucket {
	t.Helper()
	backend := s3mem.New()
	if err := backend.CreateBucket("bucket"); err != nil {
		t.Fatal(err)
	}
	strict := s3test.Strict(gofakes3.New(backend, gofakes3.WithLogger(gofakes3.DiscardLog())).Server())
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if intercept == nil || !intercept(w, r) {
			strict.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	place, err := Parse("s3://bucket/prefix?endpoint=" + server.URL)
	if err != nil {
		t.Fatal(err)
	}
	b, err := openBucket(t.Context(), place, Config{Write: true, Stall: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

func randomData(size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

func wantStored(t *testing.T, b *bucket, name string, want []byte) {
	t.Helper()
	r, err := b.Get(t.Context(), name, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	got, err := io.ReadAll(r)
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("read %d bytes, error %v; want the %d bytes that were uploaded", len(got), err, len(want))
	}
}

func TestUploadsOfAnySizeReachAStrictBucket(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	for _, size := range []int{1, 16 << 20, 16<<20 + 1, 32 << 20} {
		b, data := strictBucket(t, nil), randomData(size)
		if err := b.Put(t.Context(), bytes.NewReader(data), func(sum string) string { return sum }); err != nil {
			t.Errorf("%d bytes: %v", size, err)
			continue
		}
		sum := sha256.Sum256(data)
		wantStored(t, b, hex.EncodeToString(sum[:]), data)
	}
}

func TestFailedUploadLeavesNoParts(t *testing.T) {
	t.Parallel()
	for _, failure := range []string{"part rejected", "completion rejected", "canceled", "file changed"} {
		t.Run(failure, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			b := strictBucket(t, func(w http.ResponseWriter, r *http.Request) bool {
				secondPart := r.URL.Query().Get("partNumber") == "2"
				completion := r.Method == http.MethodPost && r.URL.Query().Has("uploadId")
				switch {
				case failure == "canceled" && secondPart:
					cancel()
				case failure == "part rejected" && secondPart, failure == "completion rejected" && completion:
					s3test.Reject(w, r, http.StatusForbidden, "AccessDenied")
				default:
					return false
				}
				return true
			})
			data := randomData(s3test.MaxRequestBytes + 1)
			err := b.Put(ctx, bytes.NewReader(data), func(string) string {
				if failure == "file changed" {
					data[len(data)-1]++
				}
				return "file"
			})
			if err == nil {
				t.Error("Put succeeded, want an error")
			}
			if has, err := b.Has(t.Context(), "file"); has || err != nil {
				t.Errorf("Has = %t, %v; want false", has, err)
			}
			left, err := b.core.ListMultipartUploads(t.Context(), b.name, "", "", "", "", 10)
			if err != nil || len(left.Uploads) != 0 {
				t.Errorf("incomplete uploads: %v, error %v; want none", left.Uploads, err)
			}
		})
	}
}

// TestOutageDoesNotRestartAnUpload makes one part of a multipart upload fail so often that the S3 client's own retries are exhausted. The
// upload must still succeed, without sending the earlier part again.
func TestOutageDoesNotRestartAnUpload(t *testing.T) {
	t.Parallel()
	var first, second atomic.Int32
	b := strictBucket(t, func(w http.ResponseWriter, r *http.Request) bool {
		switch r.URL.Query().Get("partNumber") {
		case "1":
			first.Add(1)
		case "2":
			if second.Add(1) <= MaxTries {
				s3test.Reject(w, r, http.StatusServiceUnavailable, "SlowDown")
				return true
			}
		}
		return false
	})
	data := randomData(s3test.MaxRequestBytes + 1)
	if err := b.Put(t.Context(), bytes.NewReader(data), func(string) string { return "file" }); err != nil {
		t.Fatal(err)
	}
	wantStored(t, b, "file", data)
	if n := first.Load(); n != 1 {
		t.Errorf("the first part was sent %d times, want once", n)
	}
}

func TestPartsStayWithinTheLimitsOfS3(t *testing.T) {
	for _, size := range []int64{5<<30 + 1, 10_000 * minPartBytes, 10_000*minPartBytes + 1, 1 << 40, 5 << 40} {
		each := partSize(size)
		if parts := (size + each - 1) / each; parts > 10_000 || each < 5<<20 || each > 5<<30 {
			t.Errorf("%d bytes: %d parts of %d bytes, want at most 10,000 parts of 5 MiB to 5 GiB", size, parts, each)
		}
	}
}
