package e2e

import (
	"crypto/rand"
	"crypto/x509"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestAlertsAboutCertificates checks that every kind of daemon reports when the CA certificate in --tls-ca is about to expire, and when it
// has expired. Once the file is renewed, the report must clear even though no new TLS connection is made.
func TestAlertsAboutCertificates(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ca := harness.NewAuthority(t, dir, "ca")
	expireIn := func(d time.Duration) {
		ca.Cert.NotBefore = time.Now().AddDate(-1, 0, 0)
		ca.Cert.NotAfter = time.Now().Add(d)
		der, err := x509.CreateCertificate(rand.Reader, ca.Cert, ca.Cert, ca.Key.Public(), ca.Key)
		if err != nil {
			t.Fatal(err)
		}
		ca.Write(ca.File, "CERTIFICATE", der)
	}
	ix := harness.StartIndexer(t, dir, "indexer", "--assigned-only", "--tls-ca", ca.File)
	p := &harness.Pool{Dir: dir, File: harness.WritePool(t, dir, ix)}
	p.StartAssigner(t, harness.AnyPort, "--listen-metrics", harness.AnyPort, "--tls-ca", ca.File)
	fe := harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort, "--pool", p.File, "--listen-metrics", harness.AnyPort,
		"--tls-ca", ca.File)
	o := &observed{t: t, dir: dir, daemons: map[string]string{
		"indexer": ix.Admin, "assigner": p.Assigner.AwaitReady().Metrics, "frontend": fe.AwaitReady().Metrics,
	}}
	o.untilHealthy()
	everywhere := func(code string) map[string]string {
		return map[string]string{"indexer": code, "assigner": code, "frontend": code}
	}

	f := o.after(func() { expireIn(48 * time.Hour) }, everywhere("certificate-expiring"))
	f.fires(t, dir, map[string][]string{"SignpostCertificateExpiring": {"assigner", "frontend", "indexer"}, "SignpostCertificateInvalid": nil})
	for name := range o.daemons {
		series := `signpost_tls_certificate_expiry_timestamp_seconds{instance="` + name + `",job="signpost",flag="tls-ca"}`
		if got, want := f.after[series], float64(ca.Cert.NotAfter.Unix()); got != want {
			t.Errorf("%s is %v, want %v", series, got, want)
		}
	}
	f = o.after(func() { expireIn(-time.Hour) }, everywhere("certificate-invalid"))
	f.fires(t, dir, map[string][]string{"SignpostCertificateInvalid": {"assigner", "frontend", "indexer"}})
	expireIn(1000 * time.Hour)
	o.untilHealthy()
}
