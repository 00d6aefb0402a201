package userinput

// Published resolves comma-separated lists of names as the method Named of publisher, a *publish.Publisher, does. Paths
// in the lists are relative to dir. Package publish sets it.
var Published func(publisher any, dir string, lists []string) (names []string, err error)
