package indexer

import (
	"errors"
	"net/http"
	"strings"
	"sync"
	"testing"

	psdisk "github.com/shirou/gopsutil/v4/disk"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
)

// TestHungFileSystemDoesNotBlockIndexer makes statfs hang, as it does when an NFS server is gone. The indexer must report the problem, and
// must still answer health checks, freeze on request and shut down.
func TestHungFileSystemDoesNotBlockIndexer(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	hung, release := make(chan struct{}), make(chan struct{})
	defer close(release)
	notify := sync.OnceFunc(func() { close(hung) })
	n.ix.disk.SetStat(func(string) (*psdisk.UsageStat, error) {
		notify()
		<-release
		return nil, errors.New("stale file handle")
	})
	<-hung

	client := &http.Client{Timeout: testWait}
	resp, err := client.Get(n.find + "/health")
	if err != nil {
		t.Fatalf("health check while statfs hangs: %v", err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("health check while statfs hangs: got %s, want 200", resp.Status)
	}
	n.eventually("the hung file system is reported", func() bool {
		_, _, body := n.call(http.MethodGet, n.admin+health.Path, "")
		return strings.Contains(body, string(health.DiskUnmeasured)) && strings.Contains(body, n.ix.cfg.DataDir)
	})
	if err := n.ix.Admin().Freeze(t.Context()); err != nil {
		t.Errorf("freeze while statfs hangs: %v", err)
	}
	if err := n.ix.disk.Unfreeze(); !errors.Is(err, admin.ErrUnavailable) {
		t.Errorf("unfreeze while statfs hangs: got %v, want %v", err, admin.ErrUnavailable)
	}
	n.stop() // must return although statfs is still blocked
}
