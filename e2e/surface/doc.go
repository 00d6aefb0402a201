// Package surface checks the two lists that are derived from the source code: the Go library and the metrics.
package surface
