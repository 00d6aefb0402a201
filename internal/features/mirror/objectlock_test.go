package mirror

import (
	"net/http/httptest"
	"testing"

	"github.com/signpost-index/signpost/internal/testutil/s3test"
)

func TestMirrorInABucketWithObjectLock(t *testing.T) {
	lenient, _ := s3Server(t)
	strict := httptest.NewServer(s3test.Strict(lenient.Config.Handler))
	t.Cleanup(strict.Close)
	m := open(t, Config{URL: "s3://ads/prefix?endpoint=" + strict.URL, Uncompressed: true})
	small, large := adOf(1, 2), adOf(2, 0)
	for n := range uint64(s3test.MaxRequestBytes>>20 + 1) {
		large = append(large, blockOf(n, 1<<20))
	}
	for _, ad := range [][]block{small, large} {
		write(t, m, ad)
		expect(t, m, ad)
	}
}
