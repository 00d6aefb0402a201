package rejected

import "testing"

func TestDigestIdentifiesTheSetThatWasGivenUp(t *testing.T) {
	const reason = GivenUp + "six hours"
	var a, b Tally
	a.AddKey("p", 0, []byte("first"), reason, 1)
	if got := a.Digest("p"); got != Unknown {
		t.Errorf("got the digest %q of an incomplete tally, want %q", got, Unknown)
	}
	a.SetComplete()
	b.SetComplete()

	// A tally is filled by a scan of the stored rejections. A concurrent transaction can subtract an advertisement before the scan has
	// added it. The result must not depend on that order.
	b.AddKey("p", 0, []byte("second"), reason, -1)
	b.AddKey("p", 0, []byte("invalid"), "bad signature", 1)
	b.AddKey("p", 0, []byte("first"), Skipped+"lost", 1)
	b.AddKey("p", 0, []byte("second"), reason, 1)
	if keys, digest := b.GivenUp("p"); len(keys) != 1 || string(keys[0]) != "first" || digest == "" || digest != a.Digest("p") {
		t.Errorf("got the keys %q with the digest %q, want the first with %q", keys, digest, a.Digest("p"))
	}

	b.StartEpoch("p", 1)
	if keys, digest := b.GivenUp("p"); len(keys) != 0 || digest != "" || b.givenUp != 0 {
		t.Errorf("got the keys %q with the digest %q after a reset, want none", keys, digest)
	}
}
