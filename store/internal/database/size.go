package database

import "github.com/cockroachdb/pebble/v2"

// ManifestBytes is the size from which Pebble may replace its manifest. With the default of 128 MiB, the manifest could outgrow a small
// disk quota. Pebble also waits until the edits outnumber the tables, so a large database does not rewrite its manifest often.
const ManifestBytes = 16 << 10

// LiveBytes returns the disk space of a database, without the output of running compactions and the files that await deletion.
func LiveBytes(m *pebble.Metrics) int64 {
	const halfBlock = 2 << 10 // the average unused space at the end of a file
	temporary := int64(m.Table.Local.ObsoleteSize+m.Table.Local.ZombieSize) + m.Compact.InProgressBytes
	return int64(m.DiskSpaceUsage()) - temporary + halfBlock*m.Total().TablesCount
}
