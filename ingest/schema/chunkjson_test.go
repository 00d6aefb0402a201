package schema

import (
	"strings"
	"testing"
)

const (
	mhText = "EiBi5TynP6kRlf7E9LQdPXhlBF3Tx6iAXBlB3GbhdnFsNA"
	cidOne = "baguqeeramgp3qefa6uni4or3ya4ctgkhyizglja3vir45yrzyqdffdcisjvq"
)

// jsonShapes lists entry chunks in dag-json, and whether they are valid. $E stands for an entry with the multihash $M, and $N for a
// link with the CID $C.
var jsonShapes = []struct {
	name string
	text string
	good bool
}{
	{"canonical", `{"Entries":[$E,$E],"Next":$N}`, true},
	{"no next", `{"Entries":[$E]}`, true},
	{"empty", `{"Entries":[]}`, true},
	{"next first", `{"Next":$N,"Entries":[$E]}`, true},
	{"white space", " {\t\"Entries\" : [ $E , $E\r\n,$E ] ,\n\"Next\" : $N } \n", true},
	{"white space in an entry", `{"Entries":[ { "/" : { "bytes" : "$M" } } ]}`, true},
	{"white space in a link", `{"Entries":[],"Next":{ "/" : "$C" } }`, true},
	{"padded", `{"Entries":[{"/":{"bytes":"$M=="}},$E]}`, true},
	{"identity", `{"Entries":[{"/":{"bytes":"AA1pZGVudGl0eSBkYXRh"}}]}`, true},
	{"empty bytes", `{"Entries":[{"/":{"bytes":""}}]}`, true},
	{"trailing bits", `{"Entries":[{"/":{"bytes":"EiBi5TynP6kRlf7E9LQdPXhlBF3Tx6iAXBlB3GbhdnFsNB"}},$E]}`, true},
	{"no comma after the last in a run", `{"Entries":[$E,$E,$E]}`, true},
	{"escaped key", `{"\u0045ntries":[$E]}`, true},
	{"escaped slash", `{"Entries":[{"\/":{"bytes":"$M"}}]}`, true},
	{"escaped base64", `{"Entries":[{"/":{"bytes":"AA1pZGVudGl0eSBk\u0059XRh"}}]}`, true},
	{"escaped line break in base64", `{"Entries":[{"/":{"bytes":"AA1pZGVu\ndGl0eSBkYXRh"}}]}`, true},
	{"escaped link", `{"Entries":[],"Next":{"/":"\u0062` + cidOne[1:] + `"}}`, true},
	{"comma after the last entry", `{"Entries":[$E,]}`, true},
	{"comma after the last key", `{"Entries":[$E],}`, true},
	{"zeros at the end", "{\"Entries\":[$E]}\x00\x00", true},
	{"link in upper case", `{"Entries":[],"Next":{"/":"BAFYREIFEHBLHXVSLTH5TK3CCAG7SPYDHMD7R3R3BDCONMOD6NYYOLLK2DI"}}`, true},
	{"CIDv0 link", `{"Entries":[],"Next":{"/":"QmUzhQHKMcUKNgvQraCSVhfiNK2aULiRQM1CrErSgXjxkj"}}`, true},

	{"nothing", ``, false},
	{"list", `[]`, false},
	{"empty map", `{}`, false},
	{"next only", `{"Next":$N}`, false},
	{"entries twice", `{"Entries":[],"Entries":[]}`, false},
	{"next twice", `{"Entries":[],"Next":$N,"Next":$N}`, false},
	{"unknown key", `{"Entries":[],"Other":[]}`, false},
	{"more after the node", `{"Entries":[]}{}`, false},
	{"unclosed", `{"Entries":[$E]`, false},
	{"unclosed list", `{"Entries":[$E`, false},
	{"unclosed string", `{"Entries":[{"/":{"bytes":"$M`, false},
	{"no comma", `{"Entries":[$E $E]}`, false},
	{"no colon", `{"Entries"[]}`, false},
	{"comma first", `{"Entries":[,$E]}`, false},
	{"null entries", `{"Entries":null}`, false},
	{"null entry", `{"Entries":[null]}`, false},
	{"null next", `{"Entries":[],"Next":null}`, false},
	{"bytes as next", `{"Entries":[],"Next":$E}`, false},
	{"link as entry", `{"Entries":[$N]}`, false},
	{"text as entry", `{"Entries":["$M"]}`, false},
	{"second key in an entry", `{"Entries":[{"/":{"bytes":"$M"},"x":1}]}`, false},
	{"second key in bytes", `{"Entries":[{"/":{"bytes":"$M","x":1}}]}`, false},
	{"second key in a link", `{"Entries":[],"Next":{"/":"$C","x":1}}`, false},
	{"not base64", `{"Entries":[{"/":{"bytes":"$M!!"}}]}`, false},
	{"not base64, 46 characters", `{"Entries":[{"/":{"bytes":"EiBi5TynP6kRlf7E9LQdPXhl_F3Tx6iAXBlB3GbhdnFsNA"}},$E]}`, false},
	{"URL base64", `{"Entries":[{"/":{"bytes":"EiBi5TynP6kRlf7E9LQdPXhlBF3Tx6iAXBlB3GbhdnFs-_"}},$E]}`, false},
	{"one character", `{"Entries":[{"/":{"bytes":"A"}}]}`, false},
	{"padding too short", `{"Entries":[{"/":{"bytes":"$M="}}]}`, false},
	{"line break in base64", "{\"Entries\":[{\"/\":{\"bytes\":\"AA1p\nZGVu\"}}]}", false},
	{"not a CID", `{"Entries":[],"Next":{"/":"nope"}}`, false},
	{"empty CID", `{"Entries":[],"Next":{"/":""}}`, false},
	{"empty link", `{"Entries":[],"Next":{}}`, false},
	{"number as entry", `{"Entries":[1]}`, false},
	{"fraction as entry", `{"Entries":[1.5]}`, false},
	{"bool as entry", `{"Entries":[true]}`, false},
	{"long CID in short text", `{"Entries":[],"Next":{"/":"uAVUAlgEB` + strings.Repeat("AAAA", 50) + `"}}`, false},
	{"long CID", `{"Entries":[],"Next":{"/":"b` + strings.Repeat("a", 400) + `"}}`, false},
}

func fillShape(text string) []byte {
	return []byte(strings.NewReplacer("$E", `{"/":{"bytes":"`+mhText+`"}}`, "$M", mhText,
		"$N", `{"/":"`+cidOne+`"}`, "$C", cidOne).Replace(text))
}

func TestChunkDagJSONMatchesReference(t *testing.T) {
	d := NewChunkDecoder(DefaultLimits)
	for _, tt := range jsonShapes {
		t.Run(tt.name, func(t *testing.T) {
			block := fillShape(tt.text)
			_, _, err := decodeBoth(t, d, LinkOf(DagJSON, block), block)
			if (err == nil) != tt.good {
				t.Errorf("%s: %v", block, err)
			}
		})
	}
}
