package failure

import (
	"fmt"
	"os"
	"os/user"
	"strings"
	"syscall"
	"testing"

	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
)

// TestPermissionErrorNamesUser checks that a permission error names the current user, because a service usually runs as a different
// user than its operator.
func TestPermissionErrorNamesUser(t *testing.T) {
	u, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	err = settings.Misused("--%s: %w", cliflag.IndexSecret, &os.PathError{Op: "open", Path: "/etc/signpost/index-secret", Err: syscall.EACCES})
	if got := Text(err); !strings.HasSuffix(got, "as user "+u.Username) {
		t.Error(got)
	}
	if got := Text(fmt.Errorf("open: %w", syscall.ENOENT)); strings.Contains(got, "user") {
		t.Error(got)
	}
}
