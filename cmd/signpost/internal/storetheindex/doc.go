// Package storetheindex reads the data directory of a storetheindex daemon that does not run, or a
// copy of it. It changes nothing there, and does not read the daemon's private key.
//
//	config      the settings (config.go), which also say where the stores are (locate.go)
//	datastore/  LevelDB: providers, and how far each publisher's chain is applied (registry.go)
//	valuestore/ Pebble (pebble.go): which multihashes belong to which records (index.go)
//
// Everything there is foreign: what does not decode is left out and counted.
package storetheindex
