package mcp

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/sallyport-gateway/sallyport/bench/corpus"
)

func TestClosingQuoteOfAJSONStringIsFoundDespiteEscapes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		pieces := rapid.SampledFrom([]string{`\"`, `\"`, `\"#`, `\\`, `\\\"`, `\]`, `\n`, "é", "abc", "\xdc", "\xa2", "0123456789"})
		text := []byte(strings.Join(rapid.SliceOfN(pieces, 0, 400).Draw(t, "content"), ""))
		want := -1
		if rapid.Bool().Draw(t, "closed") {
			want, text = len(text), append(text, `","next":"\"a\"0123456789"`...)
		}
		if got := closingQuote(text, 0); got != want {
			t.Fatalf("the string in %q ends at %d, want %d", text, got, want)
		}
	})
}

func TestLargePayloadsCanBeCutOutOfAResponseAndPutBack(t *testing.T) {
	long := strings.Repeat(`\"x\\`, MinOutlined)
	deep := strings.Repeat("[", MinOutlined) + strings.Repeat("]", MinOutlined)
	for result, want := range map[string]string{
		`{"content":[{"type":"text","text":"LONG"},{"text":"short"}]}`: `{"content":[{"type":"text","text":_},{"text":"short"}]}`,
		`{"content":[{"resource":{"uri":"LONG","blob":"LONG"}}]}`:      `{"content":[{"resource":{"uri":"LONG","blob":_}}]}`,
		`{ "structuredContent" : {"a":["LONG"]}, "isError": true }`:    `{ "structuredContent" : _, "isError": true }`,
		`{"contents":[{"text":"LONG"}],"requestState":"LONG"}`:         `{"contents":[{"text":_}],"requestState":"LONG"}`,
		`{"inputRequests":{"a":{"content":[{"text":"LONG"}]}}}`:        "",
		`{"content":[{"text":"LONG}]`:                                  "",
		`{"structuredContent":` + deep + `}`:                           "",
	} {
		body := ResultBody([]byte("1"), []byte(strings.ReplaceAll(result, "LONG", long)))
		got := ""
		if o := NewOutline(body); o != nil {
			m, _ := ParseLenient(o.Text())
			got = strings.NewReplacer(long, "LONG", string(o.placeholder), "_").Replace(string(m.Result))
			if filled := bytes.Join(o.Fill(append([]byte(" "), o.Text()...)), nil); !bytes.Equal(filled[1:], body) {
				t.Errorf("%.80s: filling the outline gave %.80s, want the response", result, filled)
			}
		}
		if got != want {
			t.Errorf("the outline of %.80s is %q, want %q", result, got, want)
		}
	}
}

func FuzzOutline(f *testing.F) {
	f.Add(`{"content":[{"type":"text","text":"LONG"}],"structuredContent":{"a":[1,"LONG"]}}`)
	f.Add(`{"contents":[{"resource":{"text":"LONG"},"x":tru}]`)
	f.Fuzz(func(t *testing.T, result string) {
		body := ResultBody([]byte("1"), []byte(strings.Replace(result, "LONG", strings.Repeat("x", MinOutlined), 4)))
		o := NewOutline(body)
		if o == nil {
			return
		}
		if filled := bytes.Join(o.Fill(append([]byte(" "), o.Text()...)), nil); !bytes.Equal(filled[1:], body) {
			t.Errorf("filling the outline gave %s, want %s", filled, body)
		}
		if json.Valid(body) && !json.Valid(o.Text()) {
			t.Errorf("the outline %s is not valid JSON, although the response is", o.Text())
		}
	})
}

// A list must be valid, and have the same items, whether it is parsed whole or as an outline and its items.
func FuzzListOutline(f *testing.F) {
	for _, result := range []string{
		`{"_meta":{"tools":["LONG"]},"content":[{"text":"LONG"}], "tools" : [{"name":"LONG"}],"nextCursor":"2"}`,
		`{"tools":["LONG"],"tool\u0073":[]}`, `{"tools":["LONG"}}`, `{"tools":[{"a":"LONG","a":1}]}`, `{"tools":"LONG"}`,
	} {
		f.Add(result)
	}
	f.Fuzz(func(t *testing.T, result string) {
		body := ResultBody([]byte("1"), []byte(strings.Replace(result, "LONG", strings.Repeat("x", minCut), 4)))
		o := NewListOutline(body, "tools")
		if o == nil {
			return
		}
		var got, want []byte
		if _, err := ParseLenient(o.Text()); err == nil {
			got = o.Items()
		}
		if m, err := ParseLenient(body); err == nil {
			want = ObjectOrEmpty(m.Result).Get("tools")
		}
		if !bytes.Equal(Array(ArrayOrEmpty(got)), Array(ArrayOrEmpty(want))) {
			t.Errorf("the outline of %s has the items %s, want %s", body, got, want)
		}
	})
}

func BenchmarkLargeResult(b *testing.B) {
	for _, shape := range corpus.Shapes() {
		body := ResultBody([]byte("1"), corpus.Result(shape, 200_000))
		for name, read := range map[string]func(){
			"outline": func() { NewOutline(body) },
			"copy": func() {
				var c ReplyCopier
				c.Start(io.Discard, RequestIDs{[]byte("1"), []byte("1")}, nil)
				_, _ = c.Write(body)
			},
		} {
			b.Run(fmt.Sprint(shape, "/", name), func(b *testing.B) {
				b.SetBytes(int64(len(body)))
				for b.Loop() {
					read()
				}
			})
		}
	}
}
