// Package database contains helpers shared by the store's two Pebble databases: a log adapter, a compaction scheduler, durable creation of
// files and directories, and classification of read errors. It also reads tables directly from their files.
package database
