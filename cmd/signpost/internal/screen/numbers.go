package screen

import "github.com/dustin/go-humanize"

// Bytes formats a size with a binary unit, such as 1.5 MiB.
func Bytes(n int64) string { return humanize.IBytes(uint64(n)) }

// Comma formats n with thousands separators.
func Comma(n int) string { return humanize.Comma(int64(n)) }
