// Package storetheindex reads the data directory of a stopped storetheindex daemon, or a copy of it. It never
// modifies the directory, and does not read the daemon's private key.
//
//	config      the settings (config.go), including the locations of the stores (locate.go)
//	datastore/  LevelDB: providers, and the progress of each publisher's chain (registry.go)
//	valuestore/ Pebble (pebble.go): the mapping from multihashes to records (index.go)
//
// The data is treated as untrusted. Entries that cannot be decoded are skipped, and reported to the caller.
package storetheindex
