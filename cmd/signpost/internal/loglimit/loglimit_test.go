package loglimit

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRepeatedWarnings(t *testing.T) {
	const seconds = 150
	failedLookup := func(log *slog.Logger, n int) {
		log.Error("find failed", "path", fmt.Sprint("/cid/bafy", n), "tries", n, "err", fmt.Errorf("read 10.0.0.1:%d: reset", n))
	}
	for name, test := range map[string]struct {
		level       slog.Level
		everySecond func(log *slog.Logger, n int)
		want        int
	}{
		"one problem":      {slog.LevelInfo, failedLookup, burst + 1},
		"while debugging":  {slog.LevelDebug, failedLookup, seconds},
		"normal activity":  {slog.LevelInfo, func(log *slog.Logger, _ int) { log.Info("reloaded") }, seconds},
		"other publishers": {slog.LevelInfo, func(log *slog.Logger, n int) { log.Warn("dead", "publisher", fmt.Sprint(n)) }, seconds},
		"other loggers":    {slog.LevelInfo, func(log *slog.Logger, n int) { log.With("indexer", fmt.Sprint(n)).Warn("down") }, seconds},
		"other causes":     {slog.LevelInfo, func(log *slog.Logger, n int) { log.Warn("failed", "err", strings.Repeat("x", n)) }, seconds},
	} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			log := slog.New(Handler(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: test.level})))
			for n := range seconds {
				test.everySecond(log, n)
				time.Sleep(time.Second)
			}
			got := strings.Count(out.String(), "\n")
			if got != test.want || strings.HasSuffix(out.String(), " omitted=59\n") != (got < seconds) {
				t.Errorf("%s: got %d lines, want %d and the number of omitted ones:\n%s", name, got, test.want, &out)
			}
		})
	}
}

func TestManyPublishersDoNotFloodTheLog(t *testing.T) {
	const publishers = 10_000
	for _, level := range []slog.Level{slog.LevelInfo, slog.LevelWarn} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			log := slog.New(Handler(slog.NewTextHandler(&out, nil)))
			for n := range publishers {
				log.Log(t.Context(), level, "dead", "publisher", fmt.Sprint(n))
			}
			log.Warn("ad rejected", "publisher", "other")
			time.Sleep(messageInterval)
			log.Log(t.Context(), level, "dead", "publisher", "last")
			lines := strings.Split(strings.TrimSpace(out.String()), "\n")
			if len(lines) != messageBurst+2 {
				t.Fatalf("%v: got %d lines, want %d", level, len(lines), messageBurst+2)
			}
			count := fmt.Sprint("omitted=", publishers-messageBurst)
			if last := lines[messageBurst:]; !strings.Contains(last[0], "ad rejected") || !strings.HasSuffix(last[1], count) {
				t.Errorf("%v: the log ends with %q, want the other message, and then %s", level, last, count)
			}
		})
	}
}

func TestHistoryIsBounded(t *testing.T) {
	h, now := &history{warnings: make(map[string]warning)}, time.Now()
	for n := range 2 * maxTracked {
		if _, ok := h.admit(fmt.Sprint(n), now); !ok || len(h.warnings) > maxTracked {
			t.Fatalf("new warning %d: logged is %v, and %d are remembered", n, ok, len(h.warnings))
		}
	}
	h.admit("later", now.Add(interval))
	if len(h.warnings) != 1 {
		t.Errorf("%d warnings are remembered after they have ended, want 1", len(h.warnings))
	}
}
