package e2e

import (
	"crypto/rand"
	"crypto/x509"
	"testing"
	"time"
)

// TestAlertsAboutCertificates checks that every kind of daemon reports when the CA certificate in --tls-ca is about to expire, and when it
// has expired. Once the file is renewed, the report must clear even though no new TLS connection is made.
func TestAlertsAboutCertificates(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	ca := newAuthority(t, dir, "ca")
	expireIn := func(d time.Duration) {
		ca.cert.NotBefore = time.Now().AddDate(-1, 0, 0)
		ca.cert.NotAfter = time.Now().Add(d)
		der, err := x509.CreateCertificate(rand.Reader, ca.cert, ca.cert, ca.key.Public(), ca.key)
		if err != nil {
			t.Fatal(err)
		}
		ca.write(ca.file, "CERTIFICATE", der)
	}
	ix := startIndexer(t, dir, "indexer", "--assigned-only", "--tls-ca", ca.file)
	p := &pool{dir: dir, file: writePool(t, dir, ix)}
	p.startAssigner(t, anyPort, "--listen-metrics", anyPort, "--tls-ca", ca.file)
	fe := spawn(t, dir, "frontend", "frontend", "--listen", anyPort, "--pool", p.file, "--listen-metrics", anyPort, "--tls-ca", ca.file)
	o := &observed{t: t, dir: dir, daemons: map[string]string{
		"indexer": ix.Admin, "assigner": p.assigner.ready().Metrics, "frontend": fe.ready().Metrics,
	}}
	o.untilHealthy()
	everywhere := func(code string) map[string]string {
		return map[string]string{"indexer": code, "assigner": code, "frontend": code}
	}

	f := o.after(func() { expireIn(48 * time.Hour) }, everywhere("certificate-expiring"))
	f.fires(t, dir, map[string][]string{"SignpostCertificateExpiring": {"assigner", "frontend", "indexer"}, "SignpostCertificateInvalid": nil})
	for name := range o.daemons {
		series := `signpost_tls_certificate_expiry_timestamp_seconds{instance="` + name + `",job="signpost",flag="tls-ca"}`
		if got, want := f.after[series], float64(ca.cert.NotAfter.Unix()); got != want {
			t.Errorf("%s is %v, want %v", series, got, want)
		}
	}
	f = o.after(func() { expireIn(-time.Hour) }, everywhere("certificate-invalid"))
	f.fires(t, dir, map[string][]string{"SignpostCertificateInvalid": {"assigner", "frontend", "indexer"}})
	expireIn(1000 * time.Hour)
	o.untilHealthy()
}
