package mcp

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

// forgedMetas returns _meta objects in which an upstream imitates the gateway's reserved key "sallyport/error". Each maps to the JSON that
// must remain after that key is removed.
func forgedMetas() map[string]string {
	return map[string]string{
		`{"sallyport/error":{"code":1004}}`:                             `{}`,
		`{ "sallyport/error" : [1,{"a":"},\""}] , "b":1 }`:              `{"b":1 }`,
		`{"a":"\\", "sallyport/error":"x,y"}`:                           `{"a":"\\"}`,
		`{"a":1,"sallyport\/error":null,"b":{"c":[2,3]}}`:               `{"a":1,"b":{"c":[2,3]}}`,
		`{"\u0073allyport\u002ferror":1,"Sallyport/ERROR":2,"a\"":3}`:   `{"a\"":3}`,
		`{"ſallyport/error":1}`:                                         `{}`,
		`{ "a" : {"sallyport/error":1} , "sallyport/errors":"\ud800" }`: `{ "a" : {"sallyport/error":1} , "sallyport/errors":"\ud800" }`,
		`["sallyport/error"]`:                                           `["sallyport/error"]`,
	}
}

func TestOnlyTheGatewaysReservedErrorKeyIsRemovedFromAnUpstreamsResult(t *testing.T) {
	const payload = `"structuredContent":{"_meta":{"sallyport/error":1}}`
	for meta, kept := range forgedMetas() {
		for _, name := range []string{`"_meta"`, `"\u005fMeta"`} {
			reply := func(meta string) string { return `{"id":7,"result":{` + name + `:` + meta + `,` + payload + `}}` }
			for _, chunk := range []int{1, 2, 7, 1 << 20} {
				if got, _, err := copyReply(t, reply(meta), "7", chunk); err != nil || got != reply(kept) {
					t.Errorf("in chunks of %d, the copy is %s (err %v), want %s", chunk, got, err, reply(kept))
				}
			}
		}
		got, wasRemoved := WithoutMetaError(Object{{Name: "_meta", Value: []byte(meta)}})
		if string(got.Get("_meta")) != kept || wasRemoved != (meta != kept) {
			t.Errorf("WithoutMetaError(%s) = %s, %v, want %s", meta, got.JSON(), wasRemoved, kept)
		}
	}
}

func FuzzMetaError(f *testing.F) {
	for meta := range forgedMetas() {
		f.Add(meta, uint8(3))
	}
	decode := func(text string) (members map[string]any, err error) {
		decoder := json.NewDecoder(bytes.NewReader([]byte(text)))
		decoder.UseNumber()
		err = decoder.Decode(&members)
		return members, err
	}
	f.Fuzz(func(t *testing.T, meta string, chunk uint8) {
		const start, end = `{"id":7,"result":{"_meta":`, `}}`
		copied, _, copyErr := copyReply(t, start+meta+end, "7", int(chunk)+1)
		want, err := decode(meta)
		if err != nil || !json.Valid([]byte(meta)) || len(meta) > MaxDepth {
			return
		}
		for name := range want {
			if strings.EqualFold(name, MetaError) {
				delete(want, name)
			}
		}
		got, err := decode(strings.TrimPrefix(copied, start))
		if copyErr != nil || err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s is copied as %s (errors %v, %v), want the members %v", meta, copied, copyErr, err, want)
		}
	})
}
