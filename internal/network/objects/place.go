package objects

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/network/s3client"
)

// Place is a storage location: either a local directory or a prefix in an S3 bucket.
type Place struct {
	Dir string // absolute path; empty for a bucket

	Bucket, Prefix   string // Prefix has no leading or trailing slash
	Endpoint, Region string // Endpoint is host[:port]
	Secure           bool   // whether to use HTTPS
	PathStyle        bool
}

// String returns the directory, or the bucket URL without query parameters.
func (p Place) String() string {
	if p.Dir != "" {
		return p.Dir
	}
	return "s3://" + strings.TrimSuffix(p.Bucket+"/"+p.Prefix, "/")
}

// Parse parses the URL of a place, which is a plain path, file:///path or
// s3://BUCKET/PREFIX[?endpoint=URL][&region=NAME]. It rejects a URL that contains a user name or password. In that case
// the error does not quote the URL, because errors end up in logs. It also rejects a path in the notation of a remote
// location, such as HOST:PATH.
//
// The endpoint defaults to AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, the shared AWS configuration file, and finally Amazon S3.
func Parse(text string) (Place, error) {
	if text == "" {
		return Place{}, errors.New("no URL")
	}
	if !strings.Contains(text, "://") {
		return dirPlace(text)
	}
	u, err := url.Parse(text)
	if err != nil {
		return Place{}, errors.New("URL cannot be parsed")
	}
	if u.User != nil {
		return Place{}, errors.New("the URL contains credentials; put them in the environment or in the shared AWS files")
	}
	if u.Fragment != "" {
		return Place{}, fmt.Errorf("URL %q: a # must be written %%23", text)
	}
	switch u.Scheme {
	case "file":
		if (u.Host != "" && u.Host != "localhost") || u.RawQuery != "" || u.Path == "" {
			return Place{}, fmt.Errorf("URL %q: write a directory as file:///path", text)
		}
		return dirPlace(filepath.FromSlash(u.Path))
	case "s3":
		return bucketPlace(u)
	}
	return Place{}, fmt.Errorf("URL %q: scheme is neither file nor s3", text)
}

func dirPlace(path string) (Place, error) {
	if err := userinput.CheckLocalBackup(path); err != nil {
		return Place{}, fmt.Errorf("%w; write a bucket as s3://BUCKET/PREFIX", err)
	}
	expanded, err := userinput.ExpandHome(path)
	if err != nil {
		return Place{}, err
	}
	dir, err := filepath.Abs(expanded)
	if err != nil {
		return Place{}, fmt.Errorf("directory %q: %w", path, err)
	}
	return Place{Dir: dir}, nil
}

func bucketPlace(u *url.URL) (Place, error) {
	p := Place{Bucket: u.Host, Prefix: strings.Trim(u.Path, "/"), Endpoint: "s3.amazonaws.com", Secure: true}
	if p.Bucket == "" {
		return Place{}, fmt.Errorf("URL %q: no bucket", u)
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return Place{}, fmt.Errorf("URL %q: %w", u, err)
	}
	for key, values := range query {
		if (key != "region" && key != "endpoint") || len(values) != 1 {
			return Place{}, fmt.Errorf("URL %q: invalid parameter %s; only region and endpoint are allowed, once each", u, key)
		}
	}
	p.Region = cmp.Or(query.Get("region"), os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))
	if endpoint := query.Get("endpoint"); endpoint != "" {
		return p.withEndpoint(endpoint)
	}
	if endpoint := s3client.Endpoint("s3"); endpoint != "" {
		p.Region = cmp.Or(p.Region, s3client.ProfileRegion())
		if p, err = p.withEndpoint(endpoint); err != nil {
			return Place{}, fmt.Errorf("AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL or the AWS profile: %w", err)
		}
	}
	return p, nil
}

// withEndpoint returns a copy of p that uses a custom endpoint instead of Amazon's.
func (p Place) withEndpoint(endpoint string) (Place, error) {
	if !strings.Contains(endpoint, "://") {
		endpoint = "https://" + endpoint
	}
	e, err := url.Parse(endpoint)
	if err != nil || e.User != nil {
		return Place{}, errors.New("endpoint is not a base URL without credentials")
	}
	if (e.Scheme != "http" && e.Scheme != "https") || e.Host == "" || strings.Trim(e.Path, "/") != "" || e.RawQuery != "" {
		return Place{}, fmt.Errorf("endpoint %q: want http[s]://host[:port]", endpoint)
	}
	p.Endpoint, p.Secure, p.PathStyle = e.Host, e.Scheme == "https", true
	p.Region = cmp.Or(p.Region, "us-east-1") // the default region of S3-compatible servers
	return p, nil
}
