package s3client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// retrieveTimeout limits the requests to one source of credentials.
const retrieveTimeout = 10 * time.Second

// Credentials is a credentials.Provider that tries the environment, the shared AWS files and the machine's role, and
// then stays with the first source that has credentials. If none has, requests are anonymous.
//
// It replaces credentials.Chain, which discards errors and turns a failed refresh into anonymous requests. The client
// serializes its calls to a Provider.
type Credentials struct {
	sources      []source
	chosen       bool // sources has only the source of value
	value        credentials.Value
	retryAt      time.Time // after a failure, value is used until this time
	whyAnonymous atomic.Pointer[string]
}

type source struct {
	credentials.Provider
	name     string
	required bool // the operator has configured it, so a failure does not mean anonymous access
}

// NewCredentials returns the credentials that the environment specifies. It makes no request.
func NewCredentials() *Credentials {
	sources := []source{
		{Provider: &credentials.EnvAWS{}, name: "AWS_ACCESS_KEY_ID"},
		{Provider: &credentials.FileAWSCredentials{}, name: "shared AWS files"},
	}
	switch {
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		sources = append(sources, source{&credentials.IAM{Endpoint: Endpoint("sts")}, "web identity", true})
	case os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") != "", os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "":
		sources = append(sources, source{&credentials.IAM{}, "container role", true})
	case !strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true"):
		endpoint := strings.TrimSuffix(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")
		sources = append(sources, source{&credentials.IAM{Endpoint: endpoint}, "instance role", false})
	}
	return &Credentials{sources: sources}
}

// IsExpired implements credentials.Provider.
func (c *Credentials) IsExpired() bool {
	return !time.Now().Before(c.retryAt) && (!c.chosen || c.sources[0].IsExpired())
}

// Retrieve implements credentials.Provider.
func (c *Credentials) Retrieve() (credentials.Value, error) {
	return c.RetrieveWithCredContext(&credentials.CredContext{})
}

// RetrieveWithCredContext implements credentials.Provider.
func (c *Credentials) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	start := time.Now()
	required := c.chosen
	var failures []string
	for _, s := range c.sources {
		value, err := s.retrieve(*cc)
		if err == nil {
			c.sources, c.chosen, c.value = []source{s}, true, value
			c.whyAnonymous.Store(nil)
			return value, nil
		}
		required = required || s.required
		failures = append(failures, fmt.Sprintf("%s: %v", s.name, err))
	}
	why := strings.Join(failures, "; ")
	// Requests wait while the sources are asked, so limit that to a tenth of the time.
	pause := max(time.Second, 9*time.Since(start))
	switch {
	case time.Now().Before(c.value.Expiration): // a refresh starts well before the credentials expire
		c.retryAt = time.Now().Add(min(pause, time.Until(c.value.Expiration)))
		return c.value, nil
	case required:
		return credentials.Value{}, fmt.Errorf("%w: %s", ErrCredentials, why)
	}
	c.retryAt = time.Now().Add(pause)
	c.whyAnonymous.Store(&why)
	return credentials.Value{SignerType: credentials.SignatureAnonymous}, nil
}

func (s source) retrieve(cc credentials.CredContext) (credentials.Value, error) {
	ctx, cancel := context.WithTimeout(cmp.Or(cc.Context, context.Background()), retrieveTimeout)
	defer cancel()
	cc.Context = ctx
	value, err := s.RetrieveWithCredContext(&cc)
	switch {
	case err != nil:
	case value.AccessKeyID == "":
		err = errors.New("no access key")
	case value.SecretAccessKey == "":
		err = errors.New("no secret access key")
	}
	return value, err
}
