package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const unitDir = "deploy/systemd"

// readService returns the options in the Unit and Service sections of a unit file. It does not support continuation lines, which
// our units do not use. `make units` checks the files with systemd itself.
func readService(t *testing.T, file string) map[string]string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	options := make(map[string]string)
	section := ""
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		name, value, isOption := strings.Cut(line, "=")
		switch {
		case line == "" || strings.HasPrefix(line, "#"):
		case strings.HasPrefix(line, "[") && strings.HasSuffix(line, "]"):
			section = line
		case !isOption || section == "" || strings.HasSuffix(line, `\`):
			t.Errorf("%s: cannot parse %q", file, line)
		case section == "[Unit]", section == "[Service]":
			options[name] = value
		}
	}
	return options
}

// TestUnitsStartOurDaemons checks that each systemd unit parses, is sandboxed, starts its daemon with valid flags, and writes only to
// permitted paths. The unit's environment file may contain only variables that this daemon reads.
func TestUnitsStartOurDaemons(t *testing.T) {
	for _, role := range []string{"serve", "indexer", "assigner", "frontend", "publisher"} {
		command := strings.Replace(role, "publisher", "publish", 1)
		service := readService(t, filepath.Join(unitDir, "signpost-"+role+".service"))
		wanted := map[string]string{
			"User": "signpost", "EnvironmentFile": "-/etc/signpost/" + role + ".env", "Restart": "always", "KillSignal": "SIGTERM",
			"NoNewPrivileges": "yes", "ProtectSystem": "strict", "ProtectHome": "yes", "PrivateTmp": "yes", "CapabilityBoundingSet": "",
			"MemoryDenyWriteExecute": "yes", "ExecReload": "/bin/kill -HUP $MAINPID", "LimitNOFILE": "1048576",
		}
		if role == "serve" {
			wanted["CapabilityBoundingSet"] = "CAP_NET_BIND_SERVICE"
		}
		if role == "publisher" { // the publisher reads users' files, and cannot reload its settings
			wanted["ProtectHome"] = "read-only"
			delete(wanted, "PrivateTmp")
			delete(wanted, "ExecReload")
		}
		for name, want := range wanted {
			if got, ok := service[name]; !ok || got != want {
				t.Errorf("%s: %s=%s, want %s", role, name, got, want)
			}
		}
		if service["TimeoutStopSec"] == "" {
			t.Errorf("%s: no TimeoutStopSec", role)
		}
		args := strings.Fields(service["ExecStart"])
		if len(args) < 2 || args[0] != "/usr/bin/signpost" || args[1] != command {
			t.Fatalf("%s: starts %q", role, args)
		}
		for name, value := range parsedFlags(t, args[1:]) {
			if strings.HasPrefix(value, "/var/") && service["StateDirectory"] != strings.Split(strings.TrimPrefix(value, "/var/lib/"), "/")[0] {
				t.Errorf("%s: --%s %s is not in the StateDirectory %q", role, name, value, service["StateDirectory"])
			}
		}
		checkSettings(t, role)
	}
}

func TestUnitsStartReliably(t *testing.T) {
	for _, role := range []string{"serve", "indexer", "assigner", "frontend", "publisher"} {
		unit := readService(t, filepath.Join(unitDir, "signpost-"+role+".service"))
		dir := "/var/lib/" + unit["StateDirectory"]
		if role == "frontend" {
			dir = "/var/cache/" + unit["CacheDirectory"]
		}
		for name, want := range map[string]string{
			"Wants":                    "network-online.target",
			"After":                    "network-online.target nss-lookup.target",
			"RequiresMountsFor":        dir,
			"ExecStartPre":             "-+/bin/chown -R --from=root signpost:signpost " + dir + "/",
			"StartLimitIntervalSec":    "0",
			"RestartPreventExitStatus": "", // a Go program that crashes has the exit code of a usage error
		} {
			if unit[name] != want {
				t.Errorf("%s: %s=%s, want %q", role, name, unit[name], want)
			}
		}
	}
}

// TestPackageDependsOnWhatItRuns checks that the package depends on procps for the units' kill command, and on adduser for creating
// the user.
func TestPackageDependsOnWhatItRuns(t *testing.T) {
	control, err := os.ReadFile("deploy/debian/control")
	if err != nil {
		t.Fatal(err)
	}
	depends := regexp.MustCompile(`(?m)^Depends: (.*)$`).FindSubmatch(control)
	if depends == nil {
		t.Fatal("no Depends")
	}
	for _, name := range []string{"procps", "adduser"} {
		if !slices.Contains(strings.Split(string(depends[1]), ", "), name) {
			t.Errorf("the package does not depend on %s", name)
		}
	}
}

// checkSettings checks that each variable in a role's settings file belongs to a flag of that role, even if the variable is commented
// out.
func checkSettings(t *testing.T, role string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(unitDir, role+".env"))
	if err != nil {
		t.Fatal(err)
	}
	known := commandVariables(strings.Replace(role, "publisher", "publish", 1))
	found := regexp.MustCompile(`(?m)^#?(SIGNPOST_\w+)=`).FindAllSubmatch(text, -1)
	if len(found) == 0 {
		t.Errorf("%s.env has no example", role)
	}
	for _, m := range found {
		if !slices.Contains(known, string(m[1])) {
			t.Errorf("%s.env: %s is no variable of signpost %s", role, m[1], role)
		}
	}
}
