package publish

import (
	"os"
	"path/filepath"
	"testing"
)

func TestPreviousVersionStaysUntilItIsRemoved(t *testing.T) {
	cfg := testConfig(t.TempDir())
	p, dir := open(t, cfg), write(t, map[string]string{"kept": "in all versions"})
	check := func(err error, want string) {
		t.Helper()
		if got := kinds(t, p); err != nil || got != want {
			t.Fatalf("got the chain %q and the error %v, want %q", got, err, want)
		}
	}
	publish := func(version, want string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, "changed"), []byte(version), 0o644); err != nil {
			t.Fatal(err)
		}
		_, err := p.AddWith(t.Context(), dir, Options{KeepPrevious: true}, nil)
		check(err, want)
		if got := p.Contents(); len(got) != 1 {
			t.Fatalf("got the contents %+v, want only the new version", got)
		}
	}
	publish("first", "put")
	publish("second", "put put")

	// The first version returns before it has been removed.
	outdated := p.Superseded()
	publish("first", "put put again")
	_, err := p.RemoveSuperseded(t.Context(), outdated)
	check(err, "put put again")

	check(p.Close(), "put put again")
	p = open(t, cfg)
	_, err = p.RemoveSuperseded(t.Context(), p.Superseded())
	check(err, "put put again remove")

	publish("third", "put put again remove put")
	_, err = p.Remove(t.Context(), dir)
	check(err, "put put again remove put remove remove")
}
