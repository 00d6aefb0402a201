package userinput

// Published resolves comma-separated lists of names in the same way as publish.Publisher.Named. The first argument must
// be a *publish.Publisher. Paths in the lists are relative to dir. Package publish sets this variable.
var Published func(publisher any, dir string, lists []string) (names []string, err error)
