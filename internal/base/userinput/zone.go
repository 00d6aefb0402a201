package userinput

import (
	"fmt"
	"regexp"
	"strings"
)

// zoneName matches the values that Kubernetes allows in a label.
var zoneName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// Zone returns the canonical form of a zone's name, which is in lower case. Otherwise two spellings of one zone would count as
// two zones, and could get both replicas of a publisher. An empty name means that there is no zone.
func Zone(name string) (string, error) {
	name = strings.TrimSpace(name)
	if name != "" && !zoneName.MatchString(name) {
		return "", fmt.Errorf("%.80q is not a zone name: use up to 63 letters, digits, dots, hyphens and underscores", name)
	}
	return strings.ToLower(name), nil
}
