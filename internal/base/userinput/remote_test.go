package userinput

import (
	"os"
	"testing"
)

func TestRemoteLocationsAreNotLocalPaths(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("old:data", 0o700); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		asPath, asBackup bool // whether the paths are accepted
		paths            []string
	}{
		{false, false, []string{
			"me@nas:/pool", "nas:pool", "nas:", "[2001:db8::1]:/pool", "s3:/bucket/pool", "s3://bucket", "b2:bucket:x", ":sftp:pool", "file:/x",
			`C:\pool`, `\\nas\share`, `\nasshare`, "//nas.example.org/share", "nas-01:/12:00", "nas:pool-12:00", "10.0.0.12:22/pool",
		}},
		{true, false, []string{"old:data", "Talks: 2026", "me@nas/pool", "me@nas", "s3//bucket/pool", "-"}},
		{true, true, []string{"pool-2027-01-05T04:00:00+01:00", "2027-01-05_04:00/pool", "Tue Jan 5 04:00:00 UTC 2027"}},
		{true, true, []string{"pool", "./nas:pool", "./me@nas", "/mnt/nas:/pool", "daily/12:00", "/" + t.TempDir(), "@snapshots", "a//b"}},
	} {
		for _, path := range tc.paths {
			if err := CheckLocalPath(path); (err == nil) != tc.asPath {
				t.Errorf("CheckLocalPath(%q) = %v, want accepted = %t", path, err, tc.asPath)
			}
			if err := CheckLocalBackup(path); (err == nil) != tc.asBackup {
				t.Errorf("CheckLocalBackup(%q) = %v, want accepted = %t", path, err, tc.asBackup)
			}
		}
	}
}
