// Package state caches in memory the data that almost every transaction needs: each publisher's progress, the store's
// role for that publisher, and the mapping between peer IDs and the peer numbers used in rows.
//
// A Tx updates the rows and the in-memory state together. It reads its own writes, and updates the in-memory
// state when its batch is applied. A View reads the committed state. Other packages can reach the guarded fields
// only through these two types, which exist only while the appropriate lock is held.
package state
