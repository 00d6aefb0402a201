package screen

import "testing"

const id = "12D3KooWPjceQrSwdWXPyLLeABRXmuqt69Rg3sBYbU1Nft9HyQ6X"

// TestTablesUseAvailableWidth checks that columns that do not fit a narrow terminal are moved below their row or omitted. Output for
// programs has every column, with one line per row.
func TestTablesUseAvailableWidth(t *testing.T) {
	head := []string{"indexer", "state", WideOnly + "version", Below + "last error"}
	rows := [][]any{{id, "active", "v1.2.3", ""}, {"(not read yet)", "down", "", []string{"connection refused", "no such\nhost"}}}
	names := map[string]string{id: "ams-1:3002"}
	for name, c := range map[string]struct {
		Layout
		want string
	}{
		"programs": {Layout{}, "INDEXER                                               STATE   VERSION  LAST ERROR\n" +
			id + "  active  v1.2.3\n(not read yet)                                        down             connection refused no such host\n"},
		"wide": {Layout{Width: 100, Names: names, Colors: true}, "INDEXER         STATE   VERSION  LAST ERROR\n" +
			"ams-1:3002      \x1b[32mactive\x1b[0m  v1.2.3\n(not read yet)  \x1b[31mdown\x1b[0m             connection refused no such host\n"},
		"narrow": {Layout{Width: 40}, "INDEXER         STATE   VERSION\n12D3…9HyQ6X     active  v1.2.3\n(not read yet)  down\n  connection refused\n  no such host\n"},
		"least":  {Layout{Width: 25}, "INDEXER         STATE\n12D3…9HyQ6X     active\n(not read yet)  down\n  connection refused\n  no such host\n"},
	} {
		if got := c.Table(head, rows); got != c.want {
			t.Errorf("%s: got\n%swant\n%s", name, got, c.want)
		}
	}
	if got, want := (Layout{Width: 80}).Table(nil, [][]any{{"rows", 1}, {"  log\x1b", 12}}), "rows   1\n  log  12\n"; got != want {
		t.Errorf("without names: got\n%swant\n%s", got, want)
	}
}
