// Package s3client adds to the S3 client library what long transfers and AWS users need: the standard settings for
// endpoints, credentials that survive a failed refresh, and a classification of errors.
package s3client

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"gopkg.in/ini.v1"
)

// Endpoint returns the URL that the AWS settings specify for a service ("s3" or "sts"), or "" if there is none. As in the
// AWS SDKs, the environment takes precedence over the shared configuration file, and in each of them the setting for
// the service takes precedence over the general one.
func Endpoint(service string) string {
	file, profile := loadProfile()
	ignore := cmp.Or(os.Getenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"), profile.Key("ignore_configured_endpoint_urls").String())
	if strings.EqualFold(ignore, "true") {
		return ""
	}
	var forService string
	for _, line := range file.Section("services " + profile.Key("services").String()).Key(service).NestedValues() {
		if key, value, _ := strings.Cut(line, "="); strings.TrimSpace(key) == "endpoint_url" {
			forService = strings.TrimSpace(value)
		}
	}
	fromEnv := map[string]string{"s3": os.Getenv("AWS_ENDPOINT_URL_S3"), "sts": os.Getenv("AWS_ENDPOINT_URL_STS")}
	return cmp.Or(fromEnv[service], os.Getenv("AWS_ENDPOINT_URL"), forService, profile.Key("endpoint_url").String())
}

// ProfileRegion returns the region in the shared configuration file, or "".
func ProfileRegion() string {
	_, profile := loadProfile()
	return profile.Key("region").String()
}

// loadProfile returns the shared configuration file and the selected profile. Both are empty if the file is unreadable.
func loadProfile() (*ini.File, *ini.Section) {
	path := os.Getenv("AWS_CONFIG_FILE")
	if home, err := os.UserHomeDir(); path == "" && err == nil {
		path = filepath.Join(home, ".aws", "config")
	}
	file, err := ini.LoadSources(ini.LoadOptions{AllowNestedValues: true}, path)
	if err != nil {
		file = ini.Empty()
	}
	name := "profile " + cmp.Or(os.Getenv("AWS_PROFILE"), "default")
	if name == "profile default" && !file.HasSection(name) {
		name = "default"
	}
	return file, file.Section(name)
}
