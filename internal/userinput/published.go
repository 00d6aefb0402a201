package userinput

// Published resolves comma-separated lists of names in the same way as the Named method of publisher, which must be a
// *publish.Publisher. Paths in the lists are relative to dir. It is set by package publish.
var Published func(publisher any, dir string, lists []string) (names []string, err error)
