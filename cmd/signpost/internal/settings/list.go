package settings

import (
	"flag"
	"os"
	"regexp"
	"strings"

	"github.com/urfave/cli/v2"
)

// List is a flag with several values, given by repeating the flag or separated by commas. Unlike cli.StringSliceFlag,
// it does not split at a comma that is part of a value.
type List struct {
	cli.StringSliceFlag
	cut func(text string) []string // splits an argument into values
}

// ListFlag returns a List of addresses: URLs, multiaddrs, or IP address ranges.
func ListFlag(name, usage string) *List {
	return &List{cli.StringSliceFlag{Name: name, Usage: usage, EnvVars: Env(name)}, cutAddresses}
}

// NameListFlag returns a List of names. Names may contain commas, so splitting is left to the caller.
func NameListFlag(name, usage string) *List {
	f := ListFlag(name, usage)
	f.cut = func(text string) []string { return []string{text} }
	return f
}

// ListOf returns the values of the named List. Context.StringSlice does not work for a List.
func ListOf(c *cli.Context, name string) []string {
	if v, ok := c.Generic(name).(*listValue); ok {
		return v.values
	}
	return nil
}

// Apply implements cli.Flag.
func (f *List) Apply(set *flag.FlagSet) error {
	v := &listValue{cut: f.cut}
	if variable := envOf(f); variable != "" {
		v.values = f.cut(os.Getenv(variable))
		f.HasBeenSet = true
	}
	set.Var(v, f.Name, f.Usage)
	return nil
}

type listValue struct {
	cut    func(string) []string
	values []string
	set    bool // the values come from the Set method, not from the environment
}

func (v *listValue) String() string { return strings.Join(v.values, ",") }

func (v *listValue) Set(text string) error {
	if !v.set {
		v.values, v.set = nil, true
	}
	v.values = append(v.values, v.cut(text)...)
	return nil
}

var (
	// hasPath matches a multiaddr, or a URL with a path or query. A comma that follows such an address may be part of
	// its path or query.
	hasPath = regexp.MustCompile(`^([a-zA-Z][a-zA-Z0-9+.-]*://[^/?]*[/?]|/)`)
	// beginsAddress matches the start of a new address: a multiaddr, a URL, a host with a dot or colon, or "none".
	beginsAddress = regexp.MustCompile(`^(/|[^/]*[.:]|none$)`)
)

// cutAddresses splits text at the commas between addresses, but not at a comma within a path or query.
func cutAddresses(text string) (values []string) {
	for n, part := range strings.Split(text, ",") {
		next := strings.TrimSpace(part)
		if last := len(values) - 1; n > 0 && hasPath.MatchString(values[last]) && !beginsAddress.MatchString(next) {
			values[last] += "," + part
			continue
		}
		values = append(values, next)
	}
	return values
}
