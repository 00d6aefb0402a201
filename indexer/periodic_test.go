package indexer

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestPeriodicWorkResumesSoonAfterAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour+2*time.Minute)
		defer cancel()
		calls := 0
		_ = runPeriodically(ctx, time.Second, func() {
			calls++
			if calls == 1 {
				time.Sleep(time.Hour)
			}
		})
		if calls < 2 {
			t.Error("no call within two minutes after one that took an hour")
		}
	})
}
