package backup

import (
	"encoding/json"
	"log/slog"
	"testing"

	"github.com/signpost-index/signpost/internal/serve/membership"
)

func TestCredentialsAreBackedUpOnlyWithKeys(t *testing.T) {
	for url, isSecret := range map[string]bool{
		"https://index.example":               false,
		"https://user:password@index.example": true,
		"https://index.example?token=secret":  true,
	} {
		for _, withKeys := range []bool{false, true} {
			var cfg Config
			cfg.Logger = slog.New(slog.DiscardHandler)
			cfg.WithKeys = withKeys
			roster := cfg.withoutSecrets(membership.Roster{Settings: map[string]json.RawMessage{"follow": []byte(`["` + url + `"]`)}})
			if got, want := roster.Settings["follow"] != nil, withKeys || !isSecret; got != want {
				t.Errorf("%s with keys %v: the setting is kept: %v, want %v", url, withKeys, got, want)
			}
		}
	}
}
