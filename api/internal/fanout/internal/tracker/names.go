package tracker

import (
	"slices"
)

// SortedUnion returns a new sorted list of the names in the given lists, without duplicates.
func SortedUnion(lists ...[]string) []string {
	names := slices.Concat(lists...)
	slices.Sort(names)
	return slices.Compact(names)
}
