// Package surface checks that the Go API, the HTTP API, the metrics and the health codes keep the promises that are listed in
// doc/surface. It contains only tests. The list of commands and flags is checked in cmd/signpost, which defines them.
package surface
