package schema

import (
	"bytes"
	"fmt"

	"github.com/ipfs/go-cid"
	"github.com/ipld/go-ipld-prime/codec/dagcbor"
	"github.com/ipld/go-ipld-prime/codec/dagjson"
	"github.com/ipld/go-ipld-prime/datamodel"
	"github.com/ipld/go-ipld-prime/fluent/qp"
	cidlink "github.com/ipld/go-ipld-prime/linking/cid"
	"github.com/ipld/go-ipld-prime/node/basicnode"
)

// encodeMap returns the canonical encoding of the map that the callback builds. Like the functions of package qp, the
// callback may report an error by panicking.
func encodeMap(codec Codec, fill func(datamodel.MapAssembler)) ([]byte, error) {
	n, err := qp.BuildMap(basicnode.Prototype.Map, -1, fill)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	switch codec {
	case DagJSON:
		err = dagjson.Encode(n, &b)
	case DagCBOR:
		err = dagcbor.Encode(n, &b)
	default:
		err = fmt.Errorf("%w: %s", ErrUnsupported, codec)
	}
	if err != nil {
		return nil, err
	}
	return b.Bytes(), nil
}

func link(c cid.Cid) qp.Assemble { return qp.Link(cidlink.Link{Cid: c}) }

func stringList(v []string) qp.Assemble {
	return qp.List(int64(len(v)), func(la datamodel.ListAssembler) {
		for _, s := range v {
			qp.ListEntry(la, qp.String(s))
		}
	})
}
