package advice

import (
	"strings"
	"testing"
)

func TestJoinCommandCarriesTheQuota(t *testing.T) {
	for quota, want := range map[int64]string{
		0:       "--token-file join-token",
		5 << 20: "--disk-quota 5MiB",
		2 << 40: "--disk-quota 2TiB",
		50e9:    "--disk-quota 47684MiB",
	} {
		if got := JoinCommand("NEW_DIR", "192.0.2.1:3003", quota).String(); !strings.HasSuffix(got, want) {
			t.Errorf("JoinCommand with a quota of %d = %q, want the suffix %q", quota, got, want)
		}
	}
}
