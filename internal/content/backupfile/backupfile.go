// Package backupfile names the files of a data directory through which snapshots and restores communicate with the daemon.
package backupfile

const (
	// Checkpoints is the directory for checkpoints of the store. It is inside the data directory, so that a checkpoint can use hard
	// links to the store's files.
	Checkpoints = "checkpoint"
	// Intents is the indexer's replica of the pool's intents. Snapshots include it.
	Intents = "poolstate.json"
	// Roster lists the machines and the settings that the pool had at the time of the snapshot. A restore creates it.
	Roster = "restored-members.json"
	// MustJoin is left by a machine that was started with an empty disk at the address of a member. A restore deletes it.
	MustJoin = "must-join"
	// Restored is an empty marker. A restore creates it, and the indexer removes it when it has caught up with its publishers.
	Restored = "restored"
	// PoolRestored is an empty marker that accompanies Restored if the whole pool is being restored. No other member then has the
	// content that is newer than the backup.
	PoolRestored = "restored-pool"
)
