package indexer

import (
	"net/http"
	"time"

	"github.com/shirou/gopsutil/v4/disk"
)

// useSimulatedMachine redirects connections to publishers and measurements of the disk. On a real machine, it does
// nothing.
func (ix *Indexer) useSimulatedMachine() {
	if network := ix.cfg.host.Simulated; network != nil {
		const connectTimeout = 5 * time.Second // as in package ipnihttp
		ix.client.HTTP().Transport.(*http.Transport).DialContext = network.Dialer(connectTimeout)
	}
	if fs := ix.cfg.storeFS; fs != nil {
		ix.disk.SetStat(func(dir string) (*disk.UsageStat, error) {
			usage, err := fs.GetDiskUsage(dir)
			return &disk.UsageStat{Total: usage.TotalBytes, Used: usage.UsedBytes, Free: usage.AvailBytes}, err
		})
	}
}
