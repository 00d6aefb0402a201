package objects

import (
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/signpost-index/signpost/internal/network/clienttls"
	"github.com/signpost-index/signpost/internal/network/s3client"
)

// MaxTries is the maximum number of attempts for one request.
const MaxTries = 3

// Connect returns a client for the bucket's server, and the client's HTTP transport. The caller should close the
// transport's idle connections when it is done. Connect does not contact the server. A request fails if its response
// headers do not arrive within answerWithin.
func (p Place) Connect(answerWithin time.Duration) (*minio.Core, *http.Transport, error) {
	return p.connect(answerWithin, s3client.NewCredentials())
}

func (p Place) connect(answerWithin time.Duration, creds credentials.Provider) (*minio.Core, *http.Transport, error) {
	transport, err := minio.DefaultTransport(p.Secure)
	if err != nil {
		return nil, nil, err
	}
	transport.ResponseHeaderTimeout = answerWithin
	if roots := clienttls.Roots(); roots != nil && p.Secure {
		transport.TLSClientConfig.RootCAs = roots
	}
	lookup := minio.BucketLookupAuto
	if p.PathStyle {
		lookup = minio.BucketLookupPath
	}
	core, err := minio.NewCore(p.Endpoint, &minio.Options{
		Creds:        credentials.New(creds),
		Secure:       p.Secure,
		Region:       p.Region,
		BucketLookup: lookup,
		Transport:    transport,
		MaxRetries:   MaxTries,
	})
	if err != nil {
		return nil, nil, err
	}
	return core, transport, nil
}
