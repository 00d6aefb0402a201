// Package joining tests how machines found a pool, join it and keep their addresses. It runs package membership without any daemon, on
// a simulated network and in virtual time. It has only tests.
package joining
