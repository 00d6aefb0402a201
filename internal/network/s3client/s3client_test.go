package s3client

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

func clearSettings(t *testing.T) {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("AWS_CONFIG_FILE", os.DevNull)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
}

// roleServer is an HTTP transport that fakes the service that issues credentials for an IAM role. It answers every request itself, so no
// request reaches a network.
type roleServer struct{ down bool }

func (s *roleServer) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	switch {
	case s.down || r.URL.Host != "127.0.0.1":
		w.WriteHeader(http.StatusServiceUnavailable)
	case strings.HasSuffix(r.URL.Path, "/role"):
		fmt.Fprintf(w, `{"Code":"Success","AccessKeyId":"key","SecretAccessKey":"s","Expiration":%q}`,
			time.Now().Add(time.Hour).Format(time.RFC3339))
	default:
		fmt.Fprint(w, "role")
	}
	return w.Result(), nil
}

func TestCredentialsSurviveAFailedRefresh(t *testing.T) {
	clearSettings(t)
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://127.0.0.1/")
	synctest.Test(t, func(t *testing.T) {
		server, provider := new(roleServer), NewCredentials()
		creds := credentials.New(provider)
		for _, step := range []struct {
			after   time.Duration
			down    bool
			wantKey string
			wantErr error
		}{
			{0, true, "", nil},
			{time.Minute, false, "key", nil},
			{55 * time.Minute, true, "key", nil},
			{10 * time.Minute, true, "", ErrCredentials},
			{0, false, "key", nil},
		} {
			time.Sleep(step.after)
			server.down = step.down
			got, err := creds.GetWithContext(&credentials.CredContext{Client: &http.Client{Transport: server}})
			if got.AccessKeyID != step.wantKey || !errors.Is(err, step.wantErr) || err != nil && !IsTransient(err) {
				t.Fatalf("%+v: got key %q and error %v", step, got.AccessKeyID, err)
			}
			if err == nil {
				err = provider.Explain(minio.ErrorResponse{StatusCode: http.StatusForbidden})
			}
			if strings.Contains(err.Error(), "instance role: 503") != (step.wantKey == "") {
				t.Errorf("%+v: got %v, want the source's error exactly if there is no key", step, err)
			}
		}
	})
}

func TestEndpointPrecedence(t *testing.T) {
	clearSettings(t)
	file := filepath.Join(t.TempDir(), "config")
	const config = "[default]\nendpoint_url = a\n[profile p]\nendpoint_url = a\nservices = s\n[services s]\ns3 =\n  endpoint_url = b\n"
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ name, value, want string }{
		{"AWS_ENDPOINT_URL_STS", "x", ""},
		{"AWS_CONFIG_FILE", file, "a"},
		{"AWS_PROFILE", "p", "b"},
		{"AWS_ENDPOINT_URL", "c", "c"},
		{"AWS_ENDPOINT_URL_S3", "d", "d"},
		{"AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true", ""},
	} {
		t.Setenv(step.name, step.value)
		if got := Endpoint("s3"); got != step.want {
			t.Errorf("after setting %s: got %q, want %q", step.name, got, step.want)
		}
	}
}
