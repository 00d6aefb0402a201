package main

import (
	"os"
	"strings"
	"testing"
)

func TestPublishWithdrawsOnlyWhatIsNamed(t *testing.T) {
	if ranAside(t) {
		return
	}
	publish := servedIn(t, map[string]string{"a": "1", "a ": "2", " a": "3", "b": "4", "a,b": "5", "key": "signpost-join-" + strings.Repeat("a", 77)})
	if code, said := publish("a", "a ", "b"); code != 0 {
		t.Fatal(said)
	}
	for _, args := range [][]string{{"--remove", " a"}, {"--remove", "b "}, {"--remove", "a,b"}, {"key", "--remove", "b"}} {
		if code, said := publish(args...); code == 0 {
			t.Errorf("%q: got exit code 0, want a refusal:\n%s", args, said)
		}
	}
	if code, said := publish("--remove", "a "); code != 0 {
		t.Fatal(said)
	}
	_, said := publish("--list", "--json")
	if strings.Count(said, `"name":`) != 2 || !strings.Contains(said, `/a"`) || !strings.Contains(said, `/b"`) {
		t.Errorf("got the list %s, want a and b", said)
	}
}

func TestPublishPrintsEachNameOnOneLine(t *testing.T) {
	if ranAside(t) {
		return
	}
	const name = "first\nFORGED"
	publish := servedIn(t, nil)
	if err := os.Mkdir(name, 0o700); err != nil {
		t.Fatal(err)
	}
	writePublished(t, name+"/.hidden", []byte("a"))
	writePublished(t, name+"/"+name, []byte("signpost-join-"+strings.Repeat("a", 77)))
	writePublished(t, name+"/"+name+".car", []byte("not a CAR"))
	for _, args := range [][]string{
		{name}, {name + "/" + name + ".car"}, {name, name + "/missing"}, {name + "/missing"}, {"--cids", name + "/missing"}, {"--list"},
		{"--remove", name + "/.hidden"}, {"--remove", name},
	} {
		_, said := publish(args...)
		if !strings.Contains(said, `first\nFORGED`) || strings.Count(said, "FORGED") != strings.Count(said, `\nFORGED`) {
			t.Errorf("%q: want the name with an escaped line break:\n%s", args, said)
		}
	}
}
