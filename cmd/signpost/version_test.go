package main

import "testing"

func TestVersionWithoutStampMatchesMake(t *testing.T) {
	for module, want := range map[string]string{
		"": unstamped, "(devel)": unstamped, "v1.2.3": "v1.2.3", "v1.2.3+dirty": "v1.2.3-dirty",
		"v0.0.0-20261220221923-0123456789ab":         "0123456789ab",
		"v1.2.4-0.20261220221923-0123456789ab+dirty": "0123456789ab-dirty",
	} {
		if got := displayVersion(module); got != want {
			t.Errorf("%s: %s, want %s", module, got, want)
		}
	}
}
