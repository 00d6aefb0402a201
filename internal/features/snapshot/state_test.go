package snapshot

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/signpost-index/signpost/internal/content/backupfile"
	"github.com/signpost-index/signpost/store"
)

func headWith(state ...StateFile) Manifest {
	return Manifest{Time: time.Now(), Node: testNode, Format: store.FormatNumber, Secret: store.SecretID(testSecret), State: state}
}

func TestRestoreWritesOnlyKnownState(t *testing.T) {
	eachPlace(t, func(t *testing.T, url string) {
		head := headWith(StateFile{Path: backupfile.Intents, Content: []byte("intents")}, StateFile{Path: "../other", Content: []byte("other")})
		taken, err := Take(t.Context(), TakeConfig{URL: url, Checkpoint: checkpoint().write(t), Head: head})
		if err != nil {
			t.Fatal(err)
		}
		dir := tree{backupfile.MustJoin: "left by a refused start"}.write(t)
		if _, err := Restore(t.Context(), RestoreConfig{URL: url, Dir: dir, Secret: testSecret}); err != nil {
			t.Fatal(err)
		}
		if got := readTree(t, dir); got[backupfile.Intents] != "intents" || got["other"] != "" || got[backupfile.MustJoin] != "" {
			t.Errorf("got %q, want the intents, and neither the unknown file nor %s", got, backupfile.MustJoin)
		}
		taken.Manifest.State[0].Content[0] ^= 1
		if err := taken.Manifest.check(); !errors.Is(err, ErrDamaged) {
			t.Errorf("damaged intents: got %v, want ErrDamaged", err)
		}
	})
}

func TestSourcesMustBeWithinTheStore(t *testing.T) {
	format, err := localSource("FORMAT", filepath.Join(checkpoint().write(t), "FORMAT"))
	if err != nil {
		t.Fatal(err)
	}
	outside := backupfile.Source{Path: "../" + IdentityFile}
	_, err = TakeFrom(t.Context(), TakeConfig{URL: t.TempDir(), Head: headWith()}, backupfile.Sources{format, outside})
	if !errors.Is(err, ErrDamaged) {
		t.Errorf("got %v, want ErrDamaged", err)
	}
}
