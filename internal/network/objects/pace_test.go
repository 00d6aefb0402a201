package objects

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"
)

// aByteASecond is a response body that delivers one byte per second.
type aByteASecond struct{ ctx context.Context }

func (b aByteASecond) Close() error { return nil }
func (b aByteASecond) Read(p []byte) (int, error) {
	select {
	case <-time.After(time.Second):
		p[0] = 0
		return 1, nil
	case <-b.ctx.Done():
		return 0, b.ctx.Err()
	}
}

func TestPacedAbandonsTricklingServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stall = 30 * time.Second
		r, err := Paced(t.Context(), 0, stall, stall, func(ctx context.Context) (io.ReadCloser, error) { return aByteASecond{ctx}, nil })
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		start := time.Now()
		for range 20 {
			r.Read(make([]byte, 1))
			time.Sleep(time.Hour) // simulates a slow consumer
		}
		n, err := io.Copy(io.Discard, r)
		if !errors.Is(err, ErrStalled) || n > 11 {
			t.Errorf("%d bytes more, %v", n, err)
		}
		if took := time.Since(start) - 20*time.Hour; took > 31*time.Second {
			t.Errorf("it took %s", took)
		}
	})
}

func TestPacedGivesNoCreditForAFastStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, err := Paced(t.Context(), 0, time.Second, 5*time.Second, func(ctx context.Context) (io.ReadCloser, error) {
			return io.NopCloser(io.MultiReader(bytes.NewReader(make([]byte, 8<<20)), aByteASecond{ctx})), nil
		})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		start := time.Now()
		if _, err := io.Copy(io.Discard, r); !errors.Is(err, ErrStalled) || time.Since(start) > 6*time.Second {
			t.Errorf("got %v after %s, want ErrStalled after 5s", err, time.Since(start))
		}
	})
}

func TestRateLimitCountsEachByteOnce(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "a")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "b")
	var received atomic.Int64
	srv := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body)
		received.Add(n)
	}))
	defer srv.Close()
	t.Setenv("AWS_ENDPOINT_URL_S3", srv.URL)
	place, err := Parse("s3://box")
	if err != nil || "http://"+place.Endpoint != srv.URL {
		t.Fatalf("got endpoint %s and error %v, want %s", place.Endpoint, err, srv.URL)
	}
	b, err := openBucket(t.Context(), place, Config{Stall: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	const size = 100_000
	b.pace = rate.NewLimiter(1, 3*size)
	err = b.Put(t.Context(), bytes.NewReader(make([]byte, size)), func(string) string { return "file" })
	if used := 3*size - b.pace.Tokens(); err != nil || used > size || received.Load() < size {
		t.Errorf("sent %d bytes for %.0f bytes of the limit (error %v), want %d", received.Load(), used, err, size)
	}
}
