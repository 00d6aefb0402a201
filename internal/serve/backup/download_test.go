package backup

import (
	"bytes"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/internal/features/snapshot"
)

func TestUploadReadsAMemberOnceAtTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, seconds = 1 << 20, 8
		content, start := bytes.Repeat([]byte{1}, size), time.Now()
		d := newDownloader(snapshot.TakeConfig{URL: "s3://bucket/pool", RateBytes: size / seconds})
		file, err := d.open(t.Context(), bytes.NewReader(content), size)
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		for range 2 {
			if got, err := io.ReadAll(file); err != nil || !bytes.Equal(got, content) {
				t.Fatalf("got %d bytes and the error %v, want the %d of the file", len(got), err, size)
			}
			if _, err := file.Seek(0, io.SeekStart); err != nil {
				t.Fatal(err)
			}
		}
		if got := time.Since(start).Round(time.Second); got != seconds*time.Second {
			t.Errorf("reading the file twice took %v, want %d seconds", got, seconds)
		}
	})
}
