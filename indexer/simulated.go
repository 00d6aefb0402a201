package indexer

import (
	"net/http"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/shirou/gopsutil/v4/disk"

	"github.com/signpost-index/signpost/internal/simulated"
)

// This file connects an indexer to a simulated machine; see package simulated.

// simulatedFS returns the file system for the store, or nil on a real machine.
func (c Config) simulatedFS() vfs.FS {
	if machine, ok := c.Find.(interface{ SimulatedFS() vfs.FS }); ok {
		return machine.SimulatedFS()
	}
	return nil
}

// useSimulatedMachine redirects connections to publishers and measurements of the disk. On a real machine, it does
// nothing.
func (ix *Indexer) useSimulatedMachine() {
	if network := simulated.NetworkOf(ix.cfg.Find); network != nil {
		const connectTimeout = 5 * time.Second // as in package ipnihttp
		ix.client.HTTP().Transport.(*http.Transport).DialContext = network.SimulatedDialer(connectTimeout)
	}
	if fs := ix.cfg.simulatedFS(); fs != nil {
		ix.disk.SetStat(func(dir string) (*disk.UsageStat, error) {
			usage, err := fs.GetDiskUsage(dir)
			return &disk.UsageStat{Total: usage.TotalBytes, Used: usage.UsedBytes, Free: usage.AvailBytes}, err
		})
	}
}
