package chains_test

import (
	"io"
	"reflect"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func TestRejectionsSurviveARestart(t *testing.T) {
	const path = "data/rejections"
	read := func(t *testing.T, fs vfs.FS) []byte {
		f, err := fs.Open(path)
		storetest.Must(t, err)
		content, err := io.ReadAll(f)
		storetest.Must(t, err, f.Close())
		return content
	}
	for name, replacement := range map[string]func(outdated, current []byte) []byte{
		"current file":  func(_, current []byte) []byte { return current },
		"outdated file": func(outdated, _ []byte) []byte { return outdated },
		"empty file":    func(_, _ []byte) []byte { return nil },
		"damaged file": func(_, current []byte) []byte {
			current[len(current)-15] ^= 1 // within the last key
			return current
		},
	} {
		t.Run(name, func(t *testing.T) {
			fs, chain := vfs.NewMem(), storetest.NewChain("pub", "prov")
			reject := func(reason string) (digest string) {
				s := storetest.Open(t, fs)
				storetest.Write(t, s, chain.Next("ctx", "m"), records.Effect{Verdict: rows.Rejected, Reason: reason})
				digest = s.Rejections.Digest("pub")
				storetest.Must(t, s.Close())
				return digest
			}
			reject("invalid")
			outdated := read(t, fs)
			reject(rejected.GivenUp + "a timeout")
			wantDigest := reject(rejected.GivenUp + "another timeout")
			storetest.Must(t, database.WriteFile(fs, path, replacement(outdated, read(t, fs))))

			s := storetest.Open(t, fs)
			var got []int
			for _, count := range s.Rejections.Counts("pub") {
				got = append(got, count.Ads)
			}
			if want := []int{3}; !reflect.DeepEqual(got, want) {
				t.Errorf("got the counts %v, want %v", got, want)
			}
			if keys, digest := s.Rejections.GivenUp("pub"); len(keys) != 2 || digest != wantDigest {
				t.Errorf("got %d keys with the digest %q, want 2 with %q", len(keys), digest, wantDigest)
			}
		})
	}
}
