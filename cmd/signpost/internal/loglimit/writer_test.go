package loglimit

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestStalledReaderDoesNotBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lines, lineBytes = 3000, 1024
		reader, pipe := io.Pipe()
		w, start := NewWriter(pipe), time.Now()
		for range lines {
			fmt.Fprintln(w, strings.Repeat("x", lineBytes-1))
		}
		if elapsed := time.Since(start); elapsed > writePatience {
			t.Errorf("logging took %v, want at most %v", elapsed, writePatience)
		}
		go func() {
			w.Flush()
			pipe.Close()
		}()
		log, _ := io.ReadAll(reader)
		kept := strings.Count(string(log), "x\n")
		if want := 1 + maxBuffered/lineBytes; kept != want || !strings.HasSuffix(string(log), fmt.Sprintf("omitted=%d\n", lines-kept)) {
			t.Errorf("got %d lines, want %d and the number of dropped ones", kept, want)
		}
	})
}
