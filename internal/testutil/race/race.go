// Package race tells tests whether the race detector is enabled, which changes timing and memory use.
package race
