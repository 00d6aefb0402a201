// Package certexpiry reports when the TLS certificates of this process expire.
//
// Open connections outlive their certificates, so without a warning a pool would fail only at some later restart.
package certexpiry

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// notice is how long before its expiry a certificate is reported.
const notice = 14 * 24 * time.Hour

// Role is the purpose of a certificate file. Its value is the name of the corresponding flag.
type Role string

// The roles of certificate files.
const (
	Own     Role = "tls-cert"
	Roots   Role = "tls-ca"
	Clients Role = "client-ca"
)

// Set holds the loaded certificate files. It is safe for concurrent use.
type Set struct {
	reload func()

	mu    sync.Mutex
	files map[Role]file
}

type file struct {
	path    string
	certs   []*x509.Certificate
	renewed bool // the file has replaced one that expired earlier
}

// NewSet returns an empty Set. The reload function must call Loaded for each file that has changed. It runs in the
// background after each report, so that a daemon without new connections notices a renewal.
func NewSet(reload func()) *Set { return &Set{reload: reload, files: make(map[Role]file)} }

// Loaded records the PEM content of a file that has taken effect.
func (s *Set) Loaded(role Role, path string, content []byte) {
	f := file{path: path}
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil { // the file may also contain a key
			f.certs = append(f.certs, cert)
		}
	}
	if len(f.certs) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if old, ok := s.files[role]; ok {
		f.renewed = old.renewed || f.certs[0].NotAfter.After(old.certs[0].NotAfter)
	}
	s.files[role] = f
}

// limiting returns the certificate whose expiry makes a file unusable. In a chain, that is the first to expire. A file
// of certificate authorities may list old and unrelated ones, so it lasts as long as the newest issuer of our own
// chain, or else as long as any of its certificates. The caller must hold s.mu.
func (s *Set) limiting(role Role) *x509.Certificate {
	byExpiry := func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
	certs := s.files[role].certs
	if role == Own {
		return slices.MinFunc(certs, byExpiry)
	}
	var issuers []*x509.Certificate
	for _, ca := range certs {
		for _, own := range s.files[Own].certs {
			sameKey := len(own.AuthorityKeyId) == 0 || slices.Equal(own.AuthorityKeyId, ca.SubjectKeyId)
			if sameKey && slices.Equal(own.RawIssuer, ca.RawSubject) {
				issuers = append(issuers, ca)
			}
		}
	}
	if len(issuers) > 0 {
		certs = issuers
	}
	return slices.MaxFunc(certs, byExpiry)
}

// current is the Set of this process, or nil if it has no certificates.
var current atomic.Pointer[Set]

// Use makes s, which may be nil, the Set that the functions of this package report.
func Use(s *Set) { current.Store(s) }

// eachFile calls fn for each file of the current Set, with its limiting certificate.
func eachFile(fn func(Role, file, *x509.Certificate)) {
	s := current.Load()
	if s == nil {
		return
	}
	go s.reload()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, role := range slices.Sorted(maps.Keys(s.files)) {
		fn(role, s.files[role], s.limiting(role))
	}
}

// Expiring describes the certificates that expire soon, or returns "" if there are none. Short-lived certificates would
// always be reported, so once a file has been renewed, it is reported only in the last quarter of its lifetime.
func Expiring(now time.Time) string {
	var details []string
	eachFile(func(role Role, f file, cert *x509.Certificate) {
		within := notice
		if f.renewed {
			within = min(notice, cert.NotAfter.Sub(cert.NotBefore)/4)
		}
		if left := cert.NotAfter.Sub(now); left >= 0 && left < within {
			details = append(details, describe(role, f, cert, "expires at", cert.NotAfter))
		}
	})
	return strings.Join(details, "; ")
}

// Invalid describes the certificates that have expired or are not valid yet, or returns "" if there are none.
func Invalid(now time.Time) string {
	var details []string
	eachFile(func(role Role, f file, cert *x509.Certificate) {
		switch {
		case now.After(cert.NotAfter):
			details = append(details, describe(role, f, cert, "expired at", cert.NotAfter))
		case role == Own && now.Before(f.certs[0].NotBefore):
			details = append(details, describe(role, f, f.certs[0], "is not valid before", f.certs[0].NotBefore))
		}
	})
	return strings.Join(details, "; ")
}

func describe(role Role, f file, cert *x509.Certificate, event string, at time.Time) string {
	return fmt.Sprintf("the certificate %q in --%s %s %s %s", cert.Subject, role, f.path, event, at.UTC().Format(time.RFC3339))
}

var expiryDesc = prometheus.NewDesc("signpost_tls_certificate_expiry_timestamp_seconds",
	"Unix time at which a certificate file expires, by the flag that names it: tls-cert, tls-ca or client-ca.", []string{"flag"}, nil)

// Collector exports the expiry of each certificate file.
type Collector struct{}

// Describe implements prometheus.Collector.
func (Collector) Describe(ch chan<- *prometheus.Desc) { ch <- expiryDesc }

// Collect implements prometheus.Collector.
func (Collector) Collect(ch chan<- prometheus.Metric) {
	eachFile(func(role Role, _ file, cert *x509.Certificate) {
		ch <- prometheus.MustNewConstMetric(expiryDesc, prometheus.GaugeValue, float64(cert.NotAfter.Unix()), string(role))
	})
}
