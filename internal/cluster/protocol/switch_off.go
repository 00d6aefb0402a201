//go:build !segments

package protocol

// Number identifies the messages between members. Increase it with any change that a member of the previous release would
// misunderstand, and add the upgrade step to the changelog.
const Number = "1"

// Segments reports whether the members replicate segments instead of ranges; see doc/engineers/segments.md.
const Segments = false
