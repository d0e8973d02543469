package gossip

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/format"
)

func TestMetadataIsUnchangedByEncodingAndDecoding(t *testing.T) {
	tests := map[string]Meta{
		"empty": {},
		"full": {
			Region: "eu-west", URL: "https://a.example:8443", Cluster: "a.example:7443", Version: "v1.4.0-rc.1+5",
			Level: 65535, Load: 1, Draining: true,
		},
		"not ASCII":    {Region: "Zürich"},
		"longest text": {URL: strings.Repeat("u", 255)},
		"longest":      {URL: strings.Repeat("u", 255), Cluster: strings.Repeat("c", 247)},
	}
	for name, meta := range tests {
		for _, leaving := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				b, err := meta.encode(leaving)
				if err != nil {
					t.Fatal(err)
				}
				got, gotLeaving, err := decodeMeta(b)
				if err != nil || got != meta || gotLeaving != leaving {
					t.Errorf("decodeMeta = %+v, leaving %t, %v, want the encoded values", got, gotLeaving, err)
				}
			})
		}
	}
}

func TestMetaEncodeRefusesOversizedOrUnprintableText(t *testing.T) {
	tests := map[string]struct {
		meta Meta
		want string
	}{
		"long text":     {Meta{URL: strings.Repeat("u", 256)}, "public URL cannot be gossiped: the text has 256 bytes"},
		"long in total": {Meta{URL: strings.Repeat("u", 255), Cluster: strings.Repeat("c", 248)}, "513 bytes"},
		"control":       {Meta{Region: "eu\x1b[2J"}, "U+001B"},
		"line":          {Meta{Version: "1\n2"}, "U+000A"},
		"not UTF-8":     {Meta{Region: "\xff"}, "not UTF-8"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			if _, err := test.meta.encode(false); err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("error is %v, want %q", err, test.want)
			}
		})
	}
}

func TestMetaDecodeRefusesTruncatedOrMalformedInput(t *testing.T) {
	good, err := Meta{Region: "eu", URL: "u", Cluster: "c", Version: "v"}.encode(false)
	if err != nil {
		t.Fatal(err)
	}
	for n := range good {
		if _, _, err := decodeMeta(good[:n]); err == nil {
			t.Errorf("the first %d of %d bytes were accepted", n, len(good))
		}
	}
	with := func(i int, b byte) []byte {
		changed := bytes.Clone(good)
		changed[i] = b
		return changed
	}
	tests := map[string][]byte{
		"length too long": with(6, 200),
		"control":         with(7, 0),
		"too long":        make([]byte, 513),
	}
	for name, b := range tests {
		if m, _, err := decodeMeta(b); err == nil || m != (Meta{}) {
			t.Errorf("%s: decodeMeta = %+v, %v, want an error and empty metadata", name, m, err)
		}
	}
}

func TestNodeMetadataOfALaterVersionIsRefused(t *testing.T) {
	good, err := Meta{Region: "eu"}.encode(false)
	if err != nil {
		t.Fatal(err)
	}
	for name, change := range map[string]func(b []byte) []byte{
		"format": func(b []byte) []byte { b[0]++; return b },
		"flag":   func(b []byte) []byte { b[1] |= 4; return b },
		"field":  func(b []byte) []byte { return append(b, 0) },
	} {
		if m, _, err := decodeMeta(change(bytes.Clone(good))); !errors.Is(err, format.ErrVersion) || m != (Meta{}) {
			t.Errorf("%s: decodeMeta = %+v, %v, want ErrVersion", name, m, err)
		}
	}
}

// FuzzMeta checks that any node metadata that decodeMeta accepts encodes back to exactly the same bytes.
func FuzzMeta(f *testing.F) {
	for _, m := range []Meta{{}, {Region: "eu", URL: "https://a.example", Cluster: "a:1", Version: "1", Level: 2, Load: 3, Draining: true}} {
		b, err := m.encode(true)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, leaving, err := decodeMeta(b)
		if err != nil {
			if m != (Meta{}) || leaving {
				t.Fatalf("decodeMeta returned %+v, %t together with an error", m, leaving)
			}
			return
		}
		again, err := m.encode(leaving)
		if err != nil {
			t.Fatalf("%+v was decoded, but does not encode: %v", m, err)
		}
		if !bytes.Equal(again, b) {
			t.Fatalf("%x encodes as %x after decoding, want the same bytes", b, again)
		}
	})
}
