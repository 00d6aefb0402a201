package configconv

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/cmd/signpost/internal/storetheindex"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// File converts the configuration of storetheindex or its assigner.
func File(name string) (*Conversion, error) {
	raw, err := userinput.ReadFile(name, storetheindex.MaxConfigBytes)
	if err != nil {
		return nil, settings.Misused("%w", err)
	}
	var tree map[string]any
	treeErr := json.Unmarshal(raw, &tree)
	cfg, err := storetheindex.ParseConfig(raw)
	if err != nil || treeErr != nil {
		return nil, settings.Misused("%s: %w; want the JSON configuration of storetheindex or its assigner", name, cmp.Or(treeErr, err))
	}
	known, isAssigner := false, false
	for key := range tree {
		known = known || isKnownSection(key) || strings.EqualFold(key, "Version")
		isAssigner = isAssigner || strings.EqualFold(key, "Assignment") || strings.EqualFold(key, "Daemon")
	}
	if !known {
		return nil, settings.Misused("%s has no setting of storetheindex or its assigner", name)
	}
	conv := &Conversion{from: cfg, Settings: make(map[string]any)}
	if isAssigner {
		conv.convertAssigner()
	} else {
		conv.convertIndexer()
	}
	conv.Notes = append(conv.Notes, unconvertedNotes(tree)...)
	return conv, nil
}

// CheckArgs returns the converted settings as command-line arguments, so that they can be validated. The pool file does
// not exist yet, so an empty file is used instead.
func (conv *Conversion) CheckArgs() []string {
	var args []string
	for flag, value := range conv.Settings {
		if flag == cliflag.Pool {
			value = os.DevNull
		}
		values, isList := value.([]string)
		if !isList {
			values = []string{fmt.Sprint(value)}
		}
		for _, v := range values {
			args = append(args, "--"+flag+"="+v)
		}
	}
	return args
}

// Listener is a flag that sets a listen address, and its default value.
type Listener struct{ Flag, Default string }

// AvoidPortsInUse changes listen ports that are in use on this machine, most likely by the storetheindex daemon that is
// being replaced. The old and the new daemon could otherwise share the gossip port, and each would get only some of the
// connections.
func (conv *Conversion) AvoidPortsInUse(listeners []Listener, isFree func(hostport string) bool) {
	for _, l := range listeners {
		flag := l.Flag
		addr, given := conv.Settings[flag].(string)
		if !given {
			addr = l.Default
		}
		host, port, err := net.SplitHostPort(addr)
		n, _ := strconv.Atoi(port)
		if err != nil || n == 0 || isFree(addr) {
			continue
		}
		taken := slices.Collect(maps.Values(conv.Settings))
		other := addr
		for n += 1000; n < 1<<16 && (slices.Contains(taken, any(other)) || !isFree(other)); n++ {
			other = net.JoinHostPort(host, strconv.Itoa(n))
		}
		conv.Settings[flag] = other
		conv.note("port "+port, "this port is in use on this machine, so %s is set to %s", flag, other)
	}
}
